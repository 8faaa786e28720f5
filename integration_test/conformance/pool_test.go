package conformance

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// A node whose shared limit is full keeps neither a message nor its cluster-wide permit from an idle node.
func checkFullPool(l *lab, p path) error {
	blocker := mixedPath()
	limits := []cluster.HandleOption{cluster.SharedLimit("db", 1), cluster.ClusterLimit(1)}
	l.startAll(first, []path{blocker, p}, func(ctx context.Context, _ *run) error { return busyFor(ctx, time.Minute) }, limits...)
	l.send(blocker, "blocker")
	pass(time.Second)
	l.start(second, p, succeed, limits...)
	pass(time.Second)
	for _, name := range numbered(10) {
		sent := time.Now()
		l.send(p, name)
		if err := l.expectHandled(p, 5*time.Second, name); err != nil {
			return err
		}
		if waited := l.runsOf(name)[0].start.Sub(sent); waited > 75*time.Millisecond {
			return fmt.Errorf("%s has waited for %v beside an idle node", name, waited)
		}
	}
	return nil
}

// Against the backlog of a work queue, the weight 3 gets three of four turns, although there is only one slot.
func checkWeight(l *lab, p path) error {
	rival, weighted := mixedPath(), p
	weighted.register = func(n *cluster.Node, h handler, opts []cluster.HandleOption) {
		p.register(n, h, append(opts, cluster.Weight(3)))
	}
	l.startAll(first, []path{rival, weighted}, func(ctx context.Context, _ *run) error { return busyFor(ctx, 850*time.Millisecond) },
		cluster.SharedLimit("db", 1))
	for i := range 20 {
		l.send(rival, fmt.Sprint("rival/", i))
	}
	l.send(p, numbered(30)...)
	if !waitFor(20*time.Second, func() bool { return len(l.runsOf()) >= 22 }) {
		return fmt.Errorf("the slot is often idle: only %d handlers have started", len(l.runsOf()))
	}
	turns := 0
	for _, r := range l.runsOf()[2:22] {
		if !strings.HasPrefix(r.name, "rival/") {
			turns++
		}
	}
	if turns < 14 || turns > 16 {
		return fmt.Errorf("it has got %d of 20 turns, want 15", turns)
	}
	return nil
}

// A kind with short handlers keeps its share against one with long handlers, although NATS is often late. Each slot that
// it loses for a moment is gone for a whole run of the rival.
func checkWeightWhenBusy(l *lab, p path) error {
	const slots, count = 10, 500
	rival, weighted := mixedPath(), p
	weighted.register = func(n *cluster.Node, h handler, opts []cluster.HandleOption) {
		p.register(n, h, append(opts, cluster.Weight(slots-1)))
	}
	isRival := func(r run) bool { return strings.HasPrefix(r.name, "rival/") }
	l.delayWorkers(5 * time.Millisecond).missesFetches = true
	l.startAll(first, []path{rival, weighted}, func(ctx context.Context, r *run) error {
		if isRival(*r) {
			return busyFor(ctx, 3*time.Second)
		}
		return busyFor(ctx, 20*time.Millisecond)
	}, cluster.SharedLimit("db", slots))
	l.whilePaused(p, func() { l.send(p, numbered(count)...) })
	waitFor(5*time.Second, func() bool { return len(l.runsOf()) >= count/2 }) // Dispatchers start slowly.
	for i := range slots {
		l.send(rival, fmt.Sprint("rival/", i))
	}
	pass(400 * time.Millisecond)
	runs := l.runsOf()
	if n := len(slices.DeleteFunc(runs, func(r run) bool { return !isRival(r) })); n < 1 || n > 2 {
		return fmt.Errorf("the kind with the weight 1 holds %d of %d slots after %d runs", n, slots, len(runs))
	}
	return nil
}

// The permit of the waiting message comes from an arbiter, because its kind has keyed messages.
func TestAMessageThatWaitsForAPermitHoldsNoSharedSlot(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		l, limited, other := newLab(t), mixedPath(), paths[0]
		limits := []cluster.HandleOption{cluster.SharedLimit("db", 1), cluster.ClusterLimit(1)}
		s := func(ctx context.Context, _ *run) error { return busyFor(ctx, 5*time.Second) }
		l.start(first, limited, s, limits...)
		l.send(limited, "key/a/0")
		pass(time.Second)
		l.startAll(second, []path{limited, other}, s, limits...)
		l.send(limited, "waiting/0", "waiting/1")
		pass(time.Second)
		l.send(other, "other")
		pass(100 * time.Millisecond)
		l.must(l.expectAttempts("other", 1))
		pass(4 * time.Second) // The permit arrives at the full node, which passes the message on.
		if runs := l.runsOf("waiting/0", "waiting/1"); len(runs) != 1 {
			t.Errorf("%d of the waiting messages have started, want 1", len(runs))
		}
		l.must(cmp.Or(l.expectHandled(limited, 12*time.Second, "waiting/0", "waiting/1"), l.expectAttempts("waiting/0", 1)))
	})
}

func TestASharedLimitDrainsABacklogWithoutIdleSlots(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		l, p, names := newLab(t), paths[0], numbered(80)
		l.startAll(first, []path{p, mixedPath()}, func(ctx context.Context, _ *run) error { return busyFor(ctx, time.Millisecond) },
			cluster.SharedLimit("db", 4))
		l.whilePaused(p, func() { l.send(p, names...) })
		pass(25 * time.Millisecond)
		l.must(cmp.Or(l.expectHandled(p, 0, names...), l.expectPeak(4)))
	})
}
