package integration_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// Many goroutines of several nodes want a few places. There are never more at once, and each fence is used once.
func TestPlacesOfALock(t *testing.T) {
	const nodes, each, rounds, places = 4, 5, 10, 3
	w := newWorld(t)
	var all []*cluster.Node
	for i := range nodes {
		all = append(all, w.join(t, fmt.Sprint("n", i), nil))
	}
	var inside, most atomic.Int32
	var fences sync.Map
	var wg sync.WaitGroup
	for _, n := range all {
		for range each {
			wg.Go(func() {
				for range rounds {
					err := n.Lock(bounded(t), "few", func(ctx context.Context, l cluster.Term) error {
						now := inside.Add(1)
						defer inside.Add(-1)
						for was := most.Load(); now > was && !most.CompareAndSwap(was, now); {
							was = most.Load()
						}
						if _, twice := fences.LoadOrStore(l.Fence(), true); twice || !l.Held() || ctx.Err() != nil {
							natstest.Violationf(t, "fence %d twice: %v, held %v", l.Fence(), twice, l.Held())
						}
						time.Sleep(time.Millisecond) // the work
						for most.Load() < places && ctx.Err() == nil {
							time.Sleep(time.Millisecond) // On a busy machine, short terms need not overlap by chance.
						}
						return nil
					}, cluster.Places(places))
					if err != nil {
						t.Error(err)
					}
				}
			})
		}
	}
	wg.Wait()
	if n := most.Load(); n != places {
		t.Errorf("%d at once, not %d", n, places)
	}
	h, err := all[0].Holder(bounded(t), "few")
	if err != nil || h != (cluster.Holder{}) {
		t.Errorf("it is not free: %+v, %v", h, err)
	}
}

// A holder whose connection breaks for a moment keeps the lock. If it stays broken, its ctx ends before
// another node begins.
func TestLockWithoutAConnection(t *testing.T) {
	w := newWorld(t)
	proxy := natstest.NewProxy(t, firstURL(w.url))
	other := w.join(t, "other", nil)
	nc, err := cluster.Dial(bounded(t), proxy.URL())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	n := joined(t, w.nodeOver(t, nc, cluster.Config{Node: "n"}, nil))
	var ended atomic.Int64
	began := make(chan bool)
	var wg sync.WaitGroup
	wg.Go(func() {
		err := n.Lock(bounded(t), "name", func(ctx context.Context, _ cluster.Term) error {
			began <- true
			<-ctx.Done()
			ended.Store(time.Now().UnixNano())
			return context.Cause(ctx)
		})
		if !errors.Is(err, cluster.ErrTermEnded) {
			t.Error(err)
		}
	})
	<-began
	proxy.Drop()
	natstest.Eventually(t, "the connection is back", nc.IsConnected)
	time.Sleep(500 * time.Millisecond) // The lock must still be held afterwards.
	if ended.Load() != 0 {
		t.Fatal("it has lost the lock")
	}
	proxy.Refuse()
	err = other.Lock(bounded(t), "name", func(context.Context, cluster.Term) error {
		if at := ended.Load(); at == 0 {
			t.Error("two nodes have the lock")
		} else {
			t.Log("it was over for", time.Since(time.Unix(0, at)))
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
	wg.Wait()
}

// NATS loses its locks, and another node takes one before its holder is connected again. So the holder
// hears nothing of it.
func TestLostLockIsTakenUnheard(t *testing.T) {
	w := newWorld(t)
	proxy := natstest.NewProxy(t, firstURL(w.url))
	slow := nats.CustomReconnectDelay(func(int) time.Duration { return 150 * time.Millisecond })
	nc, err := cluster.Dial(bounded(t), proxy.URL(), slow)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	n, other := joined(t, w.nodeOver(t, nc, cluster.Config{Node: "n"}, nil)), w.join(t, "other", nil)
	locks, err := w.jetstream(t).Stream(bounded(t), "KV_catga-locks_"+w.cluster)
	if err != nil {
		t.Fatal(err)
	}
	err = n.Lock(bounded(t), "name", func(ctx context.Context, _ cluster.Term) error {
		proxy.Drop()
		if err := locks.Purge(bounded(t)); err != nil {
			return err
		}
		return other.Lock(bounded(t), "name", func(context.Context, cluster.Term) error {
			select {
			case <-ctx.Done():
			case <-time.After(5 * time.Second):
				t.Error("two nodes have the lock")
			}
			return nil
		})
	})
	if !errors.Is(err, cluster.ErrTermEnded) {
		t.Error(err)
	}
}

// The error says who has the lock, also if that is this node.
func TestLockOfTheSameNode(t *testing.T) {
	w := newWorld(t)
	n := w.join(t, "n", nil)
	err := n.Lock(bounded(t), "name", func(ctx context.Context, _ cluster.Term) error {
		return n.Lock(ctx, "name", func(context.Context, cluster.Term) error { return nil }, cluster.WaitAtMost(0))
	})
	if !errors.Is(err, cluster.ErrLocked) || !strings.HasSuffix(err.Error(), ": n") {
		t.Errorf("%q", err)
	}
}

// A subject of 4 KB closes the connection for good, and the node ends.
func TestLongNameOfALock(t *testing.T) {
	w := newWorld(t)
	n := w.join(t, "n", nil)
	ctx := bounded(t)
	for parts, fits := range map[int]bool{599: true, 1000: false} {
		err := n.Lock(ctx, strings.Repeat("part.", parts)+"end", func(context.Context, cluster.Term) error { return nil })
		if fits != (err == nil) || n.Conn().IsClosed() {
			t.Errorf("%d parts: %.100v; the connection: %v", parts, err, n.Conn().LastError())
		}
	}
}
