package kvregistry

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/wire"
	record "github.com/catga/catga-go/kvregistry/internal/wire"
)

// Holder identifies the node that holds a lock or has won a leader election. The zero Holder means that nobody does.
type Holder struct {
	// Node is the ID of the node that holds the lock.
	Node string
	// Incarnation is the incarnation of that node when it acquired the lock.
	Incarnation uint64
	// Fence is the fencing token of the holder's term.
	Fence uint64
	// Name is the name of the lock. Only Holders sets it.
	Name string
	// Since is when the lock was acquired, according to the NATS server's clock. Only Holders sets it.
	Since time.Time
}

// Holder reads the current holder of the named lock from NATS. It returns the zero Holder if the lock is free. For a
// lock with several permits, it reports only the first; see [Registry.Holders]. A crashed node remains the holder until
// another node acquires the lock.
//
// The result can be out of date by the time it is returned, so do not use it for mutual exclusion. Holder requires a
// successful Join or Observe and returns [ErrNotJoined] otherwise.
func (r *Registry) Holder(ctx context.Context, name string) (Holder, error) {
	ctx, cancel := r.callContext(ctx)
	defer cancel()
	err := wire.CheckLock(name)
	if err == nil && !r.isOpen.Load() {
		err = ErrNotJoined
	}
	var h record.Holder
	if err == nil {
		h, err = r.store.Holder(ctx, name+".0")
	}
	switch {
	case err != nil:
		return Holder{}, fmt.Errorf("holder of %.200s: %w", name, err)
	case h.Node == "":
		return Holder{}, nil
	}
	return Holder{Node: h.Node, Incarnation: h.Incarnation, Fence: h.Revision}, nil
}

// WatchHolder returns an iterator that yields the current holder of the named lock, as [Registry.Holder] reports it,
// and then every change, until ctx is canceled or the registry is closed. A slow consumer skips intermediate holders.
// Failed reads are retried. If the name is invalid, WatchHolder logs an error and yields nothing.
func (r *Registry) WatchHolder(ctx context.Context, name string) iter.Seq[Holder] {
	return func(yield func(Holder) bool) {
		ctx, cancel := r.callContext(ctx)
		defer cancel()
		feed := make(chan *nats.Msg, 256)
		var stop func()
		err := wire.CheckLock(name)
		if err == nil {
			stop, err = r.store.FollowLocks(name+".0", feed)
		}
		if err != nil {
			r.log.Error("cannot watch the holder of a lock", "lock", fmt.Sprintf("%.200s", name), "err", err)
			return
		}
		defer stop()
		first, last := true, Holder{}
		for ctx.Err() == nil {
			connection, delay := r.nc.Stats().Reconnects, lockPollInterval
			current, err := r.Holder(ctx, name)
			if err != nil {
				delay = lockRetryDelay
			} else if first || current != last {
				if first, last = false, current; !yield(current) {
					return
				}
			}
			r.waitForLockChange(ctx, feed, connection, delay)
		}
	}
}

// waitForLockChange blocks until a lock may have changed: after a notification, after a reconnect that may have lost
// one, or when delay has passed.
func (r *Registry) waitForLockChange(ctx context.Context, feed <-chan *nats.Msg, connection uint64, delay time.Duration) {
	timer := time.NewTimer(delay)
	defer timer.Stop()
	for current := r.snapshot.Load(); r.nc.Stats().Reconnects == connection; current = r.snapshot.Load() {
		select {
		case <-current.superseded: // every reconnect also publishes a view
			continue
		case <-feed:
			for len(feed) > 0 {
				<-feed
			}
		case <-timer.C:
		case <-ctx.Done():
		}
		return
	}
}

// Holders returns the holders of all locks in the cluster, sorted by lock name. A lock with several permits appears
// once for each permit that is held. The result lists the terms that were running when the call started, and may omit
// those that end before it returns. Holders returns [ErrNotJoined] before Join or Observe.
func (r *Registry) Holders(ctx context.Context) ([]Holder, error) {
	ctx, cancel := r.callContext(ctx)
	defer cancel()
	if !r.isOpen.Load() {
		return nil, fmt.Errorf("holders: %w", ErrNotJoined)
	}
	var all []Holder
	for m, err := range r.store.Locks(ctx) {
		if err != nil {
			return nil, fmt.Errorf("holders: %w", err)
		}
		h := record.Change{Data: m.Data}.Holder()
		if h.Node == "" {
			continue // a delete marker left by an operator
		}
		name := m.Subject[:strings.LastIndexByte(m.Subject, '.')] // strip the permit number
		all = append(all, Holder{Node: h.Node, Incarnation: h.Incarnation, Fence: m.Seq, Name: name, Since: m.Time})
	}
	slices.SortFunc(all, func(a, b Holder) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Fence, b.Fence))
	})
	return all, nil
}
