package backup

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/state"
)

// hop is a link of an endless chain. Its handler records it in a store, and sends the next one on another delivery path.
// An inconsistent backup therefore ends a chain, or leaves a gap in it.
type (
	hop      struct{ Chain, N int }
	laneHop  hop
	eventHop hop
	jobHop   hop
)

func (hop) Kind() string      { return "hop" }
func (laneHop) Kind() string  { return "hop.lane" }
func (eventHop) Kind() string { return "hop.event" }
func (jobHop) Kind() string   { return "hop.job" }

const chains = 12

type relay struct {
	t        *testing.T
	node     *cluster.Node
	store    *state.Store[int]
	ready    chan struct{}
	restored bool // It ends the chains.
	arrived  sync.Map
}

func (l lab) startRelay(restored bool) *relay {
	r := &relay{t: l.t, node: l.newNode(), ready: make(chan struct{}), restored: restored}
	cluster.Handle(r.node, func(ctx context.Context, m *cluster.Msg[hop]) error {
		if m.Attempt == 1 && m.Body.N%5 == 0 {
			return cluster.RetryAfter(10*time.Millisecond, errors.New("not yet"))
		}
		return r.handle(ctx, m.Body)
	})
	cluster.Handle(r.node, func(ctx context.Context, m *cluster.Msg[laneHop]) error {
		return r.handle(ctx, hop(m.Body))
	}, cluster.RateLimit(1000, time.Second))
	cluster.Subscribe(r.node, "relay", func(ctx context.Context, m *cluster.Msg[eventHop]) error {
		return r.handle(ctx, hop(m.Body))
	})
	jobs.Handle(r.node, func(ctx context.Context, m *cluster.Msg[jobHop]) (bool, error) {
		if m.Body.N%4 == 0 {
			if err := jobs.Sleep(ctx, "nap", 100*time.Millisecond); err != nil {
				return false, err
			}
		}
		return true, r.handle(ctx, hop(m.Body))
	})
	must(r.node.Join(l.t.Context()))
	r.store = get(state.Open[int](l.t.Context(), r.node, "chains"))
	close(r.ready)
	return r
}

func (r *relay) handle(ctx context.Context, h hop) error {
	<-r.ready
	time.Sleep(5 * time.Millisecond) // The work takes fake time.
	latest, err := r.store.Update(ctx, fmt.Sprint(h.Chain), func(n *int) error {
		*n = max(*n, min(h.N, *n+1))
		return nil
	})
	switch {
	case err != nil || h.N < latest:
		return err
	case h.N > latest:
		r.t.Errorf("chain %d is at hop %d, but the store lacks hop %d", h.Chain, h.N, latest)
	}
	if r.restored {
		r.arrived.Store(h.Chain, true)
		return nil
	}
	return r.send(ctx, hop{h.Chain, h.N + 1})
}

func (r *relay) send(ctx context.Context, h hop) error {
	switch (h.Chain + h.N) % 11 {
	case 0:
		return r.node.Send(ctx, cluster.Any(), h, cluster.After(20*time.Millisecond))
	case 1, 6:
		return r.node.Send(ctx, cluster.Key(fmt.Sprint(h.Chain)), h)
	case 2, 8:
		return r.node.Send(ctx, cluster.Any(), laneHop(h))
	case 3, 7:
		return r.node.Publish(ctx, eventHop(h))
	case 4, 9:
		return jobs.Start(ctx, r.node, fmt.Sprint(h.Chain, "-", h.N), cluster.Any(), jobHop(h))
	default:
		return r.node.Send(ctx, cluster.Any(), h)
	}
}

func TestBackupUnderLoadIsAConsistentCut(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		l := newLab(t)
		first, second := l.startRelay(false), l.startRelay(false)
		for chain := range chains {
			must(first.send(t.Context(), hop{chain, 1}))
		}
		time.Sleep(time.Second) // The chains spread over the paths.
		dirs := []string{t.TempDir(), t.TempDir()}
		for _, dir := range dirs {
			must(Write(t.Context(), l.dial(20*time.Millisecond), dir, nil))
		}
		must(errors.Join(first.node.Close(), second.node.Close()))
		for i, dir := range dirs {
			r := restoreLab(t, dir).startRelay(true)
			time.Sleep(30 * time.Second) // This suffices for a failover, but not for the reconciler to replace a message.
			for chain := range chains {
				if _, ok := r.arrived.Load(chain); !ok {
					t.Errorf("backup %d has lost chain %d", i, chain)
				}
			}
			must(r.node.Close())
		}
	})
}
