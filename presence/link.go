package presence

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/core"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
)

// minPayload is the max_payload that the largest entry needs.
const minPayload = 32 << 10

// link has the methods with which the node runs a directory.
type link[T any] struct {
	*Directory[T]
	subscriptions []*nats.Subscription
	stop          context.CancelFunc // nil before Start
	stopServing   context.CancelFunc // nil unless a member has called Open
}

var _ core.Directory = (*link[int])(nil)

func (l *link[T]) Open(ctx context.Context, isMember bool) error {
	if limit := l.nc.MaxPayload(); limit < minPayload {
		return fmt.Errorf("the max_payload of NATS is %d bytes: raise it to at least %d", limit, minPayload)
	}

	l.isMember = isMember
	changes := l.names.PresenceChanges(l.name)
	publish := []string{l.names.PresenceSnapshot("*", l.name)}
	handlers := map[string]nats.MsgHandler{changes: l.receiveBatch}
	if isMember {
		serving, stop := context.WithCancel(context.WithoutCancel(ctx))
		l.stopServing = stop

		publish = append(publish, changes)
		handlers[l.names.PresenceSnapshot(l.node.ID(), l.name)] = func(m *nats.Msg) { l.servePage(serving, m) }
	}

	subjects := slices.Sorted(maps.Keys(handlers))
	if err := access.CheckPermissions(ctx, l.nc, publish, subjects); err != nil {
		return err
	}

	before := l.nc.LastError()
	for _, subject := range subjects {
		if err := l.subscribe(subject, handlers[subject]); err != nil {
			return fmt.Errorf("subscribe to %s: %w", subject, err)
		}
	}

	err := natsio.Flush(ctx, l.nc)
	for _, subject := range subjects { // Not every server reveals the permissions in advance.
		err = cmp.Or(err, access.Denied(l.nc, subject, before))
	}
	return err
}

// subscribe counts the goroutine of the subscription among the tasks, so that Close waits for a running handler.
func (l *link[T]) subscribe(subject string, handle nats.MsgHandler) error {
	sub, err := l.nc.Subscribe(subject, handle)
	if err != nil {
		return err
	}
	l.subscriptions = append(l.subscriptions, sub)

	l.tasks.Add(1)
	done := sync.OnceFunc(l.tasks.Done)
	sub.SetClosedHandler(func(string) { done() })
	if !sub.IsValid() { // The connection was closed before the handler was set.
		done()
	}
	return nil
}

func (l *link[T]) Start(ctx context.Context) {
	ctx, l.stop = context.WithCancel(context.WithoutCancel(ctx))
	l.tasks.Go(func() { l.followMembers(ctx) })
	if l.isMember {
		l.tasks.Go(func() { l.publishChanges(ctx) })
	}
}

func (l *link[T]) Close() {
	if l.stop != nil {
		l.stop()
	}
	if l.stopServing != nil {
		l.stopServing()
	}

	for _, sub := range l.subscriptions {
		_ = sub.Unsubscribe() // It fails only if the connection is closing, which ends the subscription too.
	}
	l.subscriptions = nil
	l.tasks.Wait()
}

func (l *link[T]) SetMembers(members []core.Owner) {
	byID := make(roster, len(members))
	for _, m := range members {
		byID[m.ID] = m
	}

	l.members.Store(&byID)
	l.membersChanged.raise()
}

func (l *link[T]) CountEntries() int {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return len(l.own.items)
}

func (l *link[T]) Versions() map[string]core.Version {
	l.mu.RLock()
	defer l.mu.RUnlock()

	versions := map[string]core.Version{
		l.own.node: {Seq: l.journal.seq, IsComplete: l.isSynced, IsUnready: l.own.isUnready},
	}
	for id, p := range l.peers {
		versions[id] = core.Version{Seq: p.seq, IsComplete: p.wasHeard && p.isComplete(), IsUnready: p.isUnready}
	}
	return versions
}
