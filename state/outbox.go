package state

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/core"
	"github.com/catga/catga-go/internal/job/packedjob"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/shutdown"
	"github.com/catga/catga-go/internal/testhook"
	"github.com/catga/catga-go/internal/wire"
)

// outbox decides when its node relays the messages of a store. The members elect one of them for that. The election only
// saves work: relay.go explains why two relays do no harm.
type outbox struct {
	*bucket
	node  *cluster.Node
	store string
	relay *relay

	isUsed        atomic.Bool // The store has had a row.
	committed     signal      // This node may have stored a row.
	owesLastRound atomic.Bool // It has not relayed since.
}

// signal wakes one goroutine. It has a capacity of one, so no notification is lost and none blocks.
type signal chan struct{}

func (s signal) notify() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// startOutbox does no I/O. It is called once for each node and store.
func startOutbox(n *cluster.Node, b *bucket, store string) *outbox {
	o := &outbox{bucket: b, node: n, store: store, committed: make(signal, 1)}
	o.relay = &relay{bucket: b, node: n, store: store, unsendable: map[uint64]time.Time{}}
	core.Of(n).Services.Add(o.run)
	core.Of(n).FinalTasks.Add(func(ctx context.Context) {
		if o.owesLastRound.Load() {
			o.relayIfVacant(ctx)
		}
	})
	testhook.Of(b.nc).TrackStore(store, func(ctx context.Context) (bool, error) {
		return b.hasMessage(ctx, b.subject+wire.OutboxRowPrefix+">")
	})
	return o
}

// recordCommit is called after each attempt to store rows, because even one that has failed may be stored.
func (o *outbox) recordCommit() {
	o.owesLastRound.Store(true)
	o.committed.notify()
}

// checkPermissions returns an error if this node could not remove the rows that it has sent.
func (o *outbox) checkPermissions(ctx context.Context) error {
	subject := access.DeleteMessage(o.stream)
	if !access.Allows(ctx, o.nc, subject) {
		return fmt.Errorf("%w: state.Send needs the permission to publish to %s", cluster.ErrDenied, subject)
	}
	return nil
}

func (o *outbox) run(ctx context.Context) {
	if !o.awaitFirstUse(ctx) {
		return
	}
	o.isUsed.Store(true)
	core.Of(o.node).Outboxes.Add(o.relay.report)

	for ctx.Err() == nil {
		if o.checkPermissions(ctx) == nil { // A node that may only read must not win the election.
			err := o.node.Lock(ctx, wire.OutboxLock(o.store), o.leadRelay)
			if errors.Is(err, cluster.ErrClosed) {
				return
			}
			if errors.Is(err, cluster.ErrNotJoined) { // An observer cannot hold a lock.
				o.relayIfVacant(ctx)
			}
		}

		select {
		case <-o.committed:
		case <-time.After(pollInterval):
		case <-ctx.Done():
		}
	}
}

// awaitFirstUse waits until the store has had a call with Send, and returns false if ctx is done first. It does not poll, because
// most stores never have one. It asks only at the start, and after the crash or disconnect that may have cost it a notification.
func (o *outbox) awaitFirstUse(ctx context.Context) bool {
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	mayBeUsed := make(signal, 1)
	defer o.subscribeToRows(ctx, mayBeUsed)()
	reconnected := o.nc.StatusChanged(nats.CONNECTED)
	defer o.nc.RemoveStatusListener(reconnected)
	watching.Go(func() {
		for e := range o.node.Watch(ctx) {
			if e.Kind == cluster.Lost {
				mayBeUsed.notify()
			}
		}
	})

	for {
		isUsed, err := o.hasMessage(ctx, o.subject+wire.OutboxPrefix+">")
		if isUsed {
			return true
		}

		var retry <-chan time.Time
		if err != nil && !natsio.IsPermanent(err) {
			retry = time.After(pollInterval)
		}
		select {
		case <-o.committed:
			return true
		case <-ctx.Done():
			return false
		case <-mayBeUsed:
		case <-reconnected:
		case <-retry:
		}
	}
}

// subscribeToRows notifies stored of each new row. Without the subscription, a relay finds the rows by polling.
func (o *outbox) subscribeToRows(ctx context.Context, stored signal) (stop func()) {
	subject := o.feed + wire.OutboxPrefix + ">"
	if !access.AllowsSubscription(ctx, o.nc, subject) {
		return func() {}
	}

	sub, _ := o.nc.Subscribe(subject, func(*nats.Msg) { stored.notify() }) // This fails only if the connection is closed.
	return func() { _ = sub.Unsubscribe() }
}

// leadRelay relays for one term. Leave cancels the term after the last handler, and one more round then sends what is left.
func (o *outbox) leadRelay(ctx context.Context, term cluster.Term) error {
	sending, deleting, cancel := shutdown.ExtendRelay(ctx, cluster.ErrClosed)
	defer cancel()
	stored := make(signal, 1)
	defer o.subscribeToRows(ctx, stored)()

	for lastSuccess := time.Now(); term.Held() || ctx.Err() != nil; {
		isLast := ctx.Err() != nil
		if isLast && !o.nc.IsConnected() {
			break
		}

		o.owesLastRound.Store(false)
		if o.relay.drain(sending, deleting) == nil {
			lastSuccess = time.Now()
		}
		if isLast || time.Since(lastSuccess) > packedjob.ResignAfter {
			break
		}

		select {
		case <-stored:
		case <-o.committed:
		case <-time.After(pollInterval):
		case <-ctx.Done():
		}
	}
	return nil
}

// relayIfVacant relays without a term, unless a member has one.
func (o *outbox) relayIfVacant(ctx context.Context) {
	holder, err := o.node.Holder(ctx, wire.OutboxLock(o.store))
	if err == nil && holder.Node == "" {
		_ = o.relay.drain(ctx, ctx) // The relay reports its errors.
	}
}

// readOldestRow asks the leader, and returns the zero message if the outbox is empty.
func (b *bucket) readOldestRow(ctx context.Context) (read.Message, error) {
	p, err := b.readPage(ctx, pageKey{filter: b.subject + wire.OutboxRowPrefix + ">", size: 1, provesEnd: true})
	if err != nil || len(p.messages) == 0 {
		return read.Message{}, err
	}
	return p.messages[0], nil
}
