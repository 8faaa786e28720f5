package conformance

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

type (
	otherMail      struct{}
	otherBroadcast struct{}
)

// neighbors share the consumers of a node with the paths To and All.
var neighbors = []path{messagePath[otherMail]("To", toFirst), messagePath[otherBroadcast]("All", toAll)}

func (l *lab) startWithNeighbors(p path, s script, opts ...cluster.HandleOption) *node {
	l.t.Helper()
	return l.startAll(first, append([]path{p}, neighbors...), s, opts...)
}

func (l *lab) expectNeighborsRun() error {
	for _, other := range neighbors {
		l.send(other, other.kind)
		if err := l.expectHandled(other, time.Second, other.kind); err != nil {
			return err
		}
	}
	return nil
}

// The backlog of a paused kind holds up no mail or broadcast of another.
func checkPausedNeighbor(l *lab, p path) error {
	l.startWithNeighbors(p, succeed)
	l.must(l.client().PauseKind(l.ctx, p.kind))
	l.send(p, numbered(100)...)
	err := l.expectNeighborsRun()
	l.must(l.client().ResumeKind(l.ctx, p.kind))
	return cmp.Or(err, l.expectHandled(p, 5*time.Second, numbered(100)...))
}

// Neither does that of a slow kind.
func checkSlowNeighbor(l *lab, p path) error {
	l.startWithNeighbors(p, func(ctx context.Context, r *run) error {
		if strings.HasPrefix(r.name, "other") {
			return nil
		}
		return busyFor(ctx, time.Minute)
	})
	l.send(p, numbered(100)...)
	return l.expectNeighborsRun()
}

func forMailAndBroadcasts(t *testing.T, test func(*lab, path)) {
	t.Helper()
	for _, p := range []path{messagePath[mail]("To", toFirst), messagePath[broadcast]("All", toAll)} {
		t.Run(p.name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) { test(newLab(t), p) })
		})
	}
}

// The backlog exceeds the memory that a node spends on it, so the rest is read again.
func TestLargeBacklogWaitsInOrder(t *testing.T) {
	natstest.Heavy(t)
	forMailAndBroadcasts(t, func(l *lab, p path) {
		names := numbered(10_000)
		l.startWithNeighbors(p, succeed, cluster.Concurrency(1))
		l.must(l.client().PauseKind(l.ctx, p.kind))
		l.send(p, names...)
		pass(20 * time.Second)
		l.must(l.expectNeighborsRun())
		o, err := l.client().Overview(l.ctx)
		if n := o.Mail[first] + o.Broadcasts[first]; n != len(names) || err != nil {
			l.t.Errorf("the overview counts %d waiting messages, %v", n, err)
		}
		l.must(l.client().ResumeKind(l.ctx, p.kind))
		pass(5 * time.Second)
		var ran []string
		for _, r := range l.runsOf()[len(neighbors):] {
			ran = append(ran, r.name)
		}
		if !slices.Equal(ran, names) {
			natstest.Violationf(l.t, "got %d runs, want each of %d messages once and in order", len(ran), len(names))
		}
	})
}

func TestWaitingThroughRestartsMakesNoDeadLetter(t *testing.T) {
	natstest.Heavy(t)
	forMailAndBroadcasts(t, func(l *lab, p path) {
		const restarts = 20
		n := l.startWithNeighbors(p, succeed)
		l.must(l.client().PauseKind(l.ctx, p.kind))
		l.send(p, numbered(60)...)
		for restart := range restarts {
			pass(4 * time.Second)
			l.must(n.Leave(l.ctx))
			if restart == restarts-1 {
				pass(time.Millisecond) // The client learns that the node has left.
				l.must(l.client().ResumeKind(l.ctx, p.kind))
			}
			n = l.startWithNeighbors(p, succeed)
		}
		l.must(cmp.Or(l.expectHandled(p, time.Minute, numbered(60)...), l.expectDeadLetters(p)))
	})
}

func TestPoisonIsFoundBesideOtherKinds(t *testing.T) {
	natstest.Heavy(t)
	forMailAndBroadcasts(t, func(l *lab, p path) {
		crash := func(_ context.Context, r *run) error { r.node.kill(); return nil }
		n := l.startWithNeighbors(p, crash)
		l.send(p, "poison")
		for waitFor(30*time.Second, n.isKilled) && len(l.runsOf()) < 20 {
			n.stop()
			n = l.startWithNeighbors(p, crash)
		}
		l.must(l.expectDeadLetters(p, "poison"))
		if crashes := len(l.runsOf()); crashes != 8 {
			l.t.Errorf("got %d crashes, want 8", crashes)
		}
	})
}

func TestWaitingMailFillsNoOtherMailboxAndCanBeDropped(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		l, p := newLab(t), messagePath[mail]("To", toFirst)
		l.config.Streams = map[string]cluster.StreamLimits{"mail": {MaxPerSubject: 1000}}
		l.startWithNeighbors(p, succeed)
		l.must(l.client().PauseKind(l.ctx, p.kind))
		l.send(p, "a", "b", "c")
		for names := range slices.Chunk(numbered(1500), 500) {
			pass(4 * time.Second)
			l.send(neighbors[0], names...)
		}
		if n, err := l.client().Queued().DropAll(l.ctx, cluster.QueuedFilter{Kind: p.kind, ID: "b"}); n != 1 || err != nil {
			t.Errorf("dropped %d, %v", n, err)
		}
		l.must(l.client().ResumeKind(l.ctx, p.kind))
		l.must(cmp.Or(l.expectHandled(p, time.Second, "a", "c"), l.expectAttempts("b")))
	})
}
