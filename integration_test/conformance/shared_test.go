package conformance

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/dashboard"
	"github.com/catga/catga-go/internal/natstest"
)

// The tests in this file combine paths, which a cell of the table cannot.

type mixed struct{}

// mixedPath sends the message "key/<key>/<n>" to a key, "lane/<n>" to a lane, and any other to Any.
func mixedPath() path {
	return messagePath[mixed]("mixed", func(name string) cluster.Target {
		switch parts := strings.Split(name, "/"); parts[0] {
		case "key":
			return cluster.Key(parts[1])
		case "lane":
			return cluster.Lane("tenant")
		}
		return cluster.Any()
	})
}

func mixedNames(rounds int) (names []string) {
	for i := range rounds {
		names = append(names, fmt.Sprint("any/", i), fmt.Sprint("lane/", i), fmt.Sprint("key/a/", i), fmt.Sprint("key/b/", i))
	}
	return names
}

func (l *lab) expectKeyOrder() error {
	next := map[string]int{}
	for _, r := range l.runsOf() {
		if parts := strings.Split(r.name, "/"); parts[0] == "key" {
			if parts[2] != fmt.Sprint(next[parts[1]]) {
				return fmt.Errorf("%s ran in position %d of its key", r.name, next[parts[1]])
			}
			next[parts[1]]++
		}
	}
	return nil
}

func TestKeysShareTheLimitsOfTheirKind(t *testing.T) {
	const interval = 400 * time.Millisecond
	for name, c := range map[string]struct {
		opts     []cluster.HandleOption
		peak     int
		interval time.Duration
	}{
		"ClusterLimit": {[]cluster.HandleOption{cluster.ClusterLimit(2)}, 2, 0},
		"RateLimit":    {[]cluster.HandleOption{cluster.RateLimit(1, interval)}, 3, interval},
		"both":         {[]cluster.HandleOption{cluster.ClusterLimit(2), cluster.RateLimit(1, interval)}, 2, interval},
	} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				l, p, names := newLab(t), mixedPath(), mixedNames(8)
				l.start(first, p, takeASecond, c.opts...)
				l.send(p, "early/0", "early/1") // These are running when the first keyed message arrives.
				pass(interval * 3 / 2)
				l.send(p, names...)
				pass(2500 * time.Millisecond)
				l.start(second, p, takeASecond, c.opts...)
				l.must(cmp.Or(l.expectHandled(p, 18*time.Second, names...),
					l.expectPeak(c.peak), l.expectInterval(c.interval), l.expectKeyOrder()))
			})
		})
	}
}

func TestTheRateOfOneNodeAppliesToAll(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		const interval = 200 * time.Millisecond
		l, p, names := newLab(t), mixedPath(), numbered(20)
		l.start(first, p, succeed)
		l.start(second, p, succeed, cluster.RateLimit(1, interval/2))
		l.start("third", p, succeed, cluster.RateLimit(1, interval))
		pass(time.Second)
		l.send(p, names...)
		l.must(cmp.Or(l.expectHandled(p, 25*interval, names...), l.expectInterval(interval)))
	})
}

func TestAThrottledKindDelaysNoOtherKeys(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		l, throttled, free := newLab(t), mixedPath(), messagePath[keyed]("Key", cluster.Key)
		n := l.start(first, throttled, succeed, cluster.RateLimit(1, time.Minute))
		l.start(second, free, succeed)
		for i := range 200 {
			l.send(throttled, fmt.Sprintf("key/%d/0", i))
		}
		pass(10 * time.Second)
		names := numbered(16)
		l.send(free, names...)
		l.must(l.expectHandled(free, time.Second/2, names...))
		if ran := len(l.runsOf()) - len(names); ran != 1 {
			t.Errorf("%d throttled messages have run, want 1", ran)
		}
		o, err := l.client().Overview(l.ctx)
		if err != nil || len(o.Flows) != 1 || o.Flows[0].HeldBy != cluster.BottleneckKindRate {
			t.Errorf("the overview has the flows %+v: %v", o.Flows, err)
		}
		queued, err := l.client().Queued().Count(l.ctx, cluster.QueuedFilter{Kind: throttled.kind})
		if queued != 199 || err != nil {
			t.Errorf("%d messages are queued, want 199: %v", queued, err)
		}
		begin := time.Now()
		if l.must(n.Leave(l.ctx)); time.Since(begin) > 3*time.Second {
			t.Errorf("messages that wait for the rate have delayed a shutdown by %v", time.Since(begin))
		}
	})
}

// A node has one quarantine, so the poison message of one path spares the messages of all others.
func TestPoisonSparesOtherPaths(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		l := newLab(t)
		s := func(ctx context.Context, r *run) error {
			if r.name == "poison" && busyFor(ctx, time.Second) == nil {
				r.node.kill()
			}
			return busyFor(ctx, 3*time.Second)
		}
		n := l.startAll(first, paths, s)
		l.send(paths[0], "poison")
		for _, p := range paths {
			l.send(p, p.name)
		}
		waitFor(time.Minute, func() bool {
			if n.isKilled() {
				n = l.startAll(first, paths, s)
			}
			return len(l.deadLetters(paths[0])) > 0
		})
		l.must(l.expectDeadLetters(paths[0], "poison"))
		for _, p := range paths {
			l.must(l.expectHandled(p, time.Minute, p.name))
		}
	})
}

func TestPurgeReachesMessagesThatWaitForASharedLimit(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		l, busy, purged := newLab(t), mixedPath(), paths[0]
		l.startAll(first, []path{busy, purged}, func(ctx context.Context, _ *run) error { return busyFor(ctx, 5*time.Second) },
			cluster.SharedLimit("db", 1))
		l.send(busy, "blocker")
		pass(time.Second)
		l.send(purged, numbered(3)...)
		pass(time.Second)
		if n, err := l.client().Queued().DropAll(l.ctx, cluster.QueuedFilter{Kind: purged.kind}); n != 3 || err != nil {
			t.Errorf("DropAll returns %d, %v", n, err)
		}
		l.send(purged, "later")
		l.must(l.expectHandled(purged, 10*time.Second, "later"))
		if runs := l.runsOf(numbered(3)...); len(runs) > 0 {
			t.Errorf("%s runs although it was dropped", runs[0].name)
		}
	})
}

func TestFullPoolsPullNothing(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		l, busy, waiting := newLab(t), mixedPath(), paths[0]
		for _, id := range []string{first, second} {
			l.startAll(id, []path{busy, waiting}, func(ctx context.Context, _ *run) error { return busyFor(ctx, time.Minute) },
				cluster.SharedLimit("db", 1))
		}
		l.send(busy, "a", "b")
		pass(5 * time.Second)
		stored := l.countRequests("catga.test.work."+waiting.kind, "$JS.EVENT.ADVISORY.CONSUMER.MSG_NAKED.>")
		l.send(waiting, "m")
		pass(15 * time.Second)
		if moves := stored.Load() - 1; moves != 0 || len(l.runsOf()) != 2 {
			t.Errorf("the message has moved %d times beside %d handlers", moves, len(l.runsOf()))
		}
		if n := l.countDelivered(waiting); n > 0 {
			t.Errorf("the nodes hold %d messages", n)
		}
		state, err := dashboard.Inspect(l.client()).State(l.ctx)
		l.must(err)
		state.Complete(0)
		if len(state.Findings) != 1 || state.Findings[0].Cause != "shared-limit" {
			t.Errorf("the findings are %+v", state.Findings)
		}
	})
}
