package conformance

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// The tests in this file check that a backlog which runs sequentially does not wait for a round trip per message, and that
// a message which its worker has read ahead can still be dropped and paused.

const roundTrip = 20 * time.Millisecond

type (
	oneKey      struct{}
	oneLane     struct{}
	oneEventKey struct{}
)

// sequentialPaths are paths whose messages run one at a time, in the order in which they were sent.
func sequentialPaths() (key, lane, events path) {
	key = messagePath[oneKey]("Key", func(string) cluster.Target { return cluster.Key("k") })
	lane = messagePath[oneLane]("Lane", func(string) cluster.Target { return cluster.Lane("l") },
		cluster.PerLane(nil), cluster.Concurrency(1))
	events = eventPath[oneEventKey]("Event")
	events.send = func(ctx context.Context, n *cluster.Node, b body) error {
		return n.Publish(ctx, task[oneEventKey](b), cluster.ID(b.Name), cluster.OrderingKey("k"))
	}
	return key, lane, events
}

func testPaths(t *testing.T, all []path, test func(*testing.T, *lab, path)) {
	natstest.Heavy(t)
	for _, p := range all {
		t.Run(p.name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) { test(t, newLab(t), p) })
		})
	}
}

func TestASequentialBacklogSharesRoundTrips(t *testing.T) {
	key, lane, events := sequentialPaths()
	testPaths(t, []path{key, lane, events}, func(t *testing.T, l *lab, p path) {
		names := numbered(200)
		l.delayWorkers(roundTrip / 2)
		l.start(first, p, succeed)
		l.start(second, p, succeed)
		l.whilePaused(p, func() { l.send(p, names...) })
		l.must(l.expectHandled(p, 10*time.Second, names...))
		runs := l.runsOf()[len(names)/2:]
		if each := runs[len(runs)-1].start.Sub(runs[0].start) / time.Duration(len(runs)); each > roundTrip/3 {
			t.Errorf("a message takes %v, with a round trip of %v", each, roundTrip)
		}
	})
}

func TestAKeyWithSlowHandlersDoesNotStayOnOneNode(t *testing.T) {
	_, _, events := sequentialPaths()
	testPaths(t, []path{events}, func(t *testing.T, l *lab, p path) {
		names := numbered(40)
		slow := func(ctx context.Context, _ *run) error { return busyFor(ctx, 5*roundTrip) }
		l.delayWorkers(roundTrip / 2)
		dispatcher := l.start(first, p, slow)
		l.start(second, p, slow)
		l.whilePaused(p, func() { l.send(p, names...) })
		l.must(l.expectHandled(p, 10*time.Second, names...))
		if n := len(slices.DeleteFunc(l.runsOf(), func(r run) bool { return r.node == dispatcher })); n < len(names)/3 {
			t.Errorf("the second node has run %d of %d events", n, len(names))
		}
	})
}

// interruptBatch drains a backlog. In the handler of a message whose successor has been read ahead, it calls interrupt
// with the name of that successor. It returns the name.
func (l *lab) interruptBatch(p path, interrupt func(next string)) string {
	names := numbered(100)
	var next atomic.Value
	route := l.delayWorkers(time.Millisecond)
	l.start(first, p, func(_ context.Context, r *run) error {
		started := len(l.runsOf())
		isReadAhead := started > len(names)/2 && int(route.reads.Load()) > started
		if isReadAhead && next.Load() == nil {
			next.Store(names[started])
			interrupt(names[started])
		}
		return nil
	})
	l.whilePaused(p, func() {
		l.send(p, names...)
		route.reads.Store(0)
	})
	if !waitFor(5*time.Second, func() bool { return next.Load() != nil }) {
		l.t.Fatal("no message was read ahead")
	}
	pass(2 * time.Second)
	return next.Load().(string)
}

func TestAMessageThatWasReadAheadCanBeDropped(t *testing.T) {
	key, lane, _ := sequentialPaths()
	testPaths(t, []path{key, lane}, func(t *testing.T, l *lab, p path) {
		dropped := l.interruptBatch(p, func(next string) {
			begin := time.Now()
			n, err := l.client().Queued().DropAll(l.ctx, cluster.QueuedFilter{Kind: p.kind, ID: next})
			if took := time.Since(begin); n != 1 || err != nil || took > 80*time.Millisecond {
				t.Errorf("DropAll has removed %d messages in %v, and must return before the batch ends: %v", n, took, err)
			}
		})
		others := slices.DeleteFunc(numbered(100), func(name string) bool { return name == dropped })
		l.must(cmp.Or(l.expectHandled(p, time.Second, others...), l.expectAttempts(dropped)))
	})
}

func TestAMessageThatWasReadAheadCanBePaused(t *testing.T) {
	key, lane, _ := sequentialPaths()
	testPaths(t, []path{key, lane}, func(t *testing.T, l *lab, p path) {
		next := l.interruptBatch(p, func(string) {
			if err := l.client().PauseKind(l.ctx, p.kind); err != nil {
				t.Error(err)
			}
		})
		l.must(cmp.Or(l.expectAttempts(next), l.client().ResumeKind(l.ctx, p.kind)))
		l.must(cmp.Or(l.expectHandled(p, 2*time.Second, numbered(100)...), l.expectAttempts(next, 1)))
	})
}

func TestLargeMessagesAreNotReadAhead(t *testing.T) {
	key, lane, _ := sequentialPaths()
	testPaths(t, []path{key, lane}, func(t *testing.T, l *lab, p path) {
		const small = 60
		names := numbered(small + 20)
		route := l.delayWorkers(time.Millisecond)
		l.start(first, p, func(_ context.Context, r *run) error {
			if started, read := len(l.runsOf()), int(route.reads.Load()); read > max(started, small) {
				t.Errorf("%d messages have been read when %s starts", read, r.name)
			}
			return nil
		})
		l.whilePaused(p, func() {
			l.send(p, names[:small]...)
			for _, name := range names[small:] {
				l.must(p.send(l.ctx, l.client(), body{Name: name, Padding: strings.Repeat("x", 100<<10)}))
			}
			route.reads.Store(0)
		})
		l.must(l.expectHandled(p, 5*time.Second, names...))
	})
}

// The crashes of a poison message count against its whole batch, or against the events that ran just before it.
func TestPoisonInASequentialBacklogSparesTheOthers(t *testing.T) {
	key, lane, events := sequentialPaths()
	testPaths(t, []path{key, lane, events}, func(t *testing.T, l *lab, p path) {
		names := numbered(100)
		poison := names[70]
		s := func(_ context.Context, r *run) error {
			if r.name == poison {
				r.node.kill()
			}
			return nil
		}
		l.delayWorkers(time.Millisecond)
		nodes := map[string]*node{first: l.start(first, p, s, retries(-1)), second: l.start(second, p, s, retries(-1))}
		l.whilePaused(p, func() { l.send(p, names...) })
		waitFor(2*time.Minute, func() bool {
			for id, n := range nodes {
				if n.isKilled() {
					nodes[id] = l.start(id, p, s, retries(-1))
				}
			}
			return len(l.deadLetters(p)) > 0
		})
		l.must(cmp.Or(l.expectHandled(p, 10*time.Second, slices.Delete(names, 70, 71)...), l.expectDeadLetters(p, poison)))
	})
}
