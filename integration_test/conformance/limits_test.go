package conformance

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/catga/catga-go/cluster"
)

func takeASecond(ctx context.Context, _ *run) error { return busyFor(ctx, time.Second) }

// scale returns the time that a limited path needs for work that takes d. A broadcast runs once on each of the nodes.
func (p path) scale(d time.Duration, nodes int) time.Duration {
	if p.name == "All" {
		return d * time.Duration(nodes)
	}
	return d
}

// expectPeak returns an error unless the highest number of concurrent handlers so far is want.
func (l *lab) expectPeak(want int) error {
	runs, peak := l.runsOf(), 0
	for i, r := range runs {
		running := 1
		for _, earlier := range runs[:i] {
			if earlier.end.IsZero() || earlier.end.After(r.start) {
				running++
			}
		}
		peak = max(peak, running)
	}
	if peak != want {
		return fmt.Errorf("%d handlers ran concurrently, want %d", peak, want)
	}
	return nil
}

// ClusterLimit bounds the handlers of all nodes together, and all of it is used.
func checkClusterLimit(l *lab, p path) error {
	l.start(first, p, takeASecond, cluster.ClusterLimit(3))
	l.start(second, p, takeASecond, cluster.ClusterLimit(3))
	pass(time.Second)
	names := numbered(12)
	l.send(p, names...)
	return cmp.Or(l.expectHandled(p, p.scale(6*time.Second, 2), names...), l.expectPeak(3))
}

// While nodes disagree, the strictest ClusterLimit applies, whichever node joined last or dispatches. It ends when its
// node leaves.
func checkConflictingLimits(l *lab, p path) error {
	l.start(first, p, takeASecond, cluster.ClusterLimit(4))
	strict := l.start(second, p, takeASecond, cluster.ClusterLimit(2))
	l.start("third", p, takeASecond)
	l.start("fourth", p, takeASecond, cluster.ClusterLimit(6))
	pass(3 * time.Second)
	names := numbered(20)
	l.send(p, names[:8]...)
	if err := cmp.Or(l.expectHandled(p, p.scale(6*time.Second, 4), names[:8]...), l.expectPeak(2)); err != nil {
		return err
	}
	l.must(strict.Leave(l.ctx))
	pass(3 * time.Second)
	l.send(p, names[8:]...)
	return cmp.Or(l.expectHandled(p, p.scale(6*time.Second, 3), names[8:]...), l.expectPeak(4))
}

// ClusterLimit keeps counting the handlers of the other nodes when the node that enforces it crashes or leaves.
func checkLimitsAfterCrash(l *lab, p path) error {
	slow := func(ctx context.Context, _ *run) error { return busyFor(ctx, 4*time.Second) }
	var nodes []*node
	for _, id := range []string{first, second, "third"} {
		nodes = append(nodes, l.start(id, p, slow, cluster.ClusterLimit(3)))
	}
	pass(time.Second)
	names := numbered(15)
	l.send(p, names...)
	pass(time.Second)
	if err := l.expectPeak(3); err != nil {
		return err
	}
	nodes[0].stop()
	pass(5 * time.Second)
	l.must(nodes[1].Leave(l.ctx))
	return cmp.Or(l.expectHandled(p, 30*time.Second, names...), l.expectPeak(3))
}

// RateLimit spaces the starts of all nodes evenly, and all of the rate is used.
func checkRateLimit(l *lab, p path) error {
	const interval = 200 * time.Millisecond
	l.start(first, p, succeed, cluster.RateLimit(1, interval))
	l.start(second, p, succeed, cluster.RateLimit(1, interval))
	pass(time.Second)
	names := numbered(12)
	l.send(p, names...)
	return cmp.Or(l.expectHandled(p, p.scale(12*interval, 2)+time.Second, names...), l.expectInterval(interval))
}

// expectInterval returns an error if two handlers have started clearly less than interval apart.
func (l *lab) expectInterval(interval time.Duration) error {
	runs := l.runsOf()
	for i := 1; i < len(runs); i++ {
		if gap := runs[i].start.Sub(runs[i-1].start); gap < interval*3/4 {
			return fmt.Errorf("two handlers started %v apart, want %v", gap, interval)
		}
	}
	return nil
}
