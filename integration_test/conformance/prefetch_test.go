package conformance

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

// The tests in this file check the conditions under which a node may hold more messages than it has slots.

const backlogSize, backlogSlots, runsBeforeStall = 160, 4, 40

func findPath(name string) path {
	return paths[slices.IndexFunc(paths, func(p path) bool { return p.name == name })]
}

// stalledBacklog is a backlog whose first worker has handled some messages, and whose handlers now hang.
type stalledBacklog struct {
	*lab
	path    path
	worker  *node
	names   []string
	release chan struct{} // Closing it lets the handlers continue.
}

func stallBacklog(t *testing.T, p path, work time.Duration, opts ...cluster.HandleOption) *stalledBacklog {
	t.Helper()
	b := &stalledBacklog{lab: newLab(t), path: p, names: numbered(backlogSize), release: make(chan struct{})}
	var runs atomic.Int32
	b.worker = b.start(first, p, func(ctx context.Context, _ *run) error {
		if runs.Add(1) > runsBeforeStall {
			select {
			case <-b.release:
			case <-ctx.Done():
			}
		}
		return busyFor(ctx, work)
	}, append([]cluster.HandleOption{cluster.Concurrency(backlogSlots), retries(-1)}, opts...)...)
	b.whilePaused(p, func() { b.send(p, b.names...) })
	for runs.Load() <= runsBeforeStall {
		pass(work)
	}
	pass(work + 30*time.Millisecond) // The outcomes of jobs linger.
	return b
}

// whilePaused builds up a backlog, and returns at the moment at which it begins to drain.
func (l *lab) whilePaused(p path, send func()) {
	l.must(l.client().PauseKind(l.ctx, p.kind))
	send()
	pass(10 * time.Second) // The pause has caused releases.
	l.must(l.client().ResumeKind(l.ctx, p.kind))
}

// countDelivered returns how many messages of a work queue are unacknowledged.
func (l *lab) countDelivered(p path) int {
	js, err := jetstream.New(l.client().Conn())
	l.must(err)
	c, err := js.Consumer(l.ctx, "catga_test_WORK", "w:"+p.kind)
	l.must(err)
	return c.CachedInfo().NumAckPending
}

func (b *stalledBacklog) listUnstarted() []string {
	return slices.DeleteFunc(slices.Clone(b.names), func(name string) bool { return len(b.runsOf(name)) > 0 })
}

// expectFirstAttempts checks that each of the messages is handled by its only run.
func (b *stalledBacklog) expectFirstAttempts(period time.Duration, names []string) {
	b.t.Helper()
	b.must(b.expectHandled(b.path, period, names...))
	for _, name := range names {
		b.must(b.expectAttempts(name, 1))
	}
}

// testPrefetched runs a test for messages and for jobs, on a worker that holds a surplus.
func testPrefetched(t *testing.T, test func(*testing.T, *stalledBacklog)) {
	natstest.Heavy(t)
	for _, name := range []string{"Any", "JobAny"} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				b := stallBacklog(t, findPath(name), time.Millisecond)
				if n := b.countDelivered(b.path); n < 3*backlogSlots {
					t.Fatalf("the worker holds only %d messages", n)
				}
				test(t, b)
			})
		})
	}
}

func TestOnlyShortUnlimitedHandlersPrefetch(t *testing.T) {
	natstest.Heavy(t)
	const short = time.Millisecond
	for name, c := range map[string]struct {
		path   string
		work   time.Duration
		option cluster.HandleOption
		want   int
	}{
		"slow handlers": {"Any", 15 * time.Millisecond, cluster.Concurrency(16), 16},
		"one slot":      {"Any", short, cluster.Concurrency(1), 1},
		"shared limit":  {"Any", short, cluster.SharedLimit("db", 100), backlogSlots},
		"cluster limit": {"Any", short, cluster.ClusterLimit(100), backlogSlots},
		"rate limit":    {"Any", short, cluster.RateLimit(1e6, time.Second), 0},
		"lanes":         {"Lane", short, nil, 0},
		"keys":          {"Key", short, nil, 0},
	} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				b := stallBacklog(t, findPath(c.path), c.work, c.option)
				if n := b.countDelivered(b.path); n != c.want {
					t.Errorf("the worker has pulled %d messages, want %d", n, c.want)
				}
			})
		})
	}
}

func TestPrefetchedMessagesReachAnIdleNode(t *testing.T) {
	testPrefetched(t, func(_ *testing.T, b *stalledBacklog) {
		deadline := time.Now().Add(900 * time.Millisecond)
		unstarted := b.listUnstarted()
		b.start(second, b.path, succeed, retries(-1))
		b.expectFirstAttempts(time.Until(deadline), unstarted)
	})
}

func TestPrefetchedMessagesStayQueuedBehindHandlersThatHang(t *testing.T) {
	testPrefetched(t, func(t *testing.T, b *stalledBacklog) {
		for _, isHeld := range []bool{true, false} {
			pass(6 * time.Second)
			queued, err := b.client().Queued().Count(b.ctx, cluster.QueuedFilter{Kind: b.path.kind})
			if held := b.countDelivered(b.path); queued != len(b.listUnstarted()) || held > backlogSlots != isHeld || err != nil {
				t.Errorf("%d messages are queued, and the worker has %d (%v)", queued, held, err)
			}
		}
	})
}

func TestLeaveHandsPrefetchedMessagesOver(t *testing.T) {
	testPrefetched(t, func(_ *testing.T, b *stalledBacklog) {
		unstarted := b.listUnstarted()
		left := make(chan error, 1)
		go func() { left <- b.worker.Leave(b.ctx) }()
		b.start(second, b.path, succeed)
		b.expectFirstAttempts(100*time.Millisecond, unstarted)
		close(b.release)
		b.must(<-left)
		b.expectFirstAttempts(time.Second, b.names)
	})
}

func TestALocalPauseHandsPrefetchedMessagesOver(t *testing.T) {
	testPrefetched(t, func(t *testing.T, b *stalledBacklog) {
		b.must(b.worker.Pause(b.path.kind))
		unstarted := b.listUnstarted()
		close(b.release)
		b.start(second, b.path, succeed)
		b.expectFirstAttempts(time.Second, b.names)
		if slices.ContainsFunc(b.runsOf(unstarted...), func(r run) bool { return r.node == b.worker }) {
			t.Error("a message has started on the paused node")
		}
	})
}

func TestPrefetchedMessagesStayQueuedDuringAPause(t *testing.T) {
	testPrefetched(t, func(t *testing.T, b *stalledBacklog) {
		b.must(b.client().PauseKind(b.ctx, b.path.kind))
		unstarted := b.listUnstarted()
		close(b.release)
		pass(20 * time.Second)
		queued, err := b.client().Queued().Count(b.ctx, cluster.QueuedFilter{Kind: b.path.kind})
		if runs := b.runsOf(unstarted...); len(runs) > 0 || queued != len(unstarted) || err != nil {
			t.Errorf("of %d messages, %d have started and %d are queued (%v)", len(unstarted), len(runs), queued, err)
		}
		dropped := unstarted[2]
		_, err = b.client().Queued().DropAll(b.ctx, cluster.QueuedFilter{Kind: b.path.kind, ID: dropped})
		b.must(cmp.Or(err, b.client().ResumeKind(b.ctx, b.path.kind)))
		b.expectFirstAttempts(200*time.Millisecond, slices.Delete(unstarted, 2, 3))
		b.must(b.expectAttempts(dropped))
	})
}

// The record of the job was read before its cancellation. Cancel cannot drop a message that has left the stream.
func TestACanceledJobDoesNotRunFromThePrefetch(t *testing.T) {
	natstest.Heavy(t)
	for name, isFound := range map[string]bool{"the message is dropped": true, "the record is read again": false} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				b := stallBacklog(t, findPath("JobAny"), time.Millisecond)
				unstarted := b.listUnstarted()
				if !isFound {
					js, _ := jetstream.New(b.client().Conn())
					work, err := js.Stream(b.ctx, "catga_test_WORK")
					b.must(err)
					b.must(work.DeleteMsg(b.ctx, work.CachedInfo().State.LastSeq-uint64(len(unstarted)-1)))
					pass(100 * time.Millisecond)
				}
				b.must(jobs.Cancel(b.ctx, b.client(), unstarted[0]))
				close(b.release)
				b.expectFirstAttempts(time.Second, unstarted[1:])
				b.must(b.expectAttempts(unstarted[0]))
			})
		})
	}
}

func TestPoisonSparesPrefetchedMessages(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		l, p, names := newLab(t), findPath("Any"), numbered(backlogSize)
		poison := names[runsBeforeStall]
		start := func() *node {
			return l.start(first, p, func(ctx context.Context, r *run) error {
				if r.name == poison {
					r.node.kill()
				}
				return busyFor(ctx, time.Millisecond)
			}, cluster.Concurrency(backlogSlots), retries(-1))
		}
		n := start()
		l.whilePaused(p, func() { l.send(p, names...) })
		<-n.killed
		if held := l.countDelivered(p); held < 3*backlogSlots {
			t.Fatalf("the worker has crashed with only %d messages", held)
		}
		waitFor(2*time.Minute, func() bool {
			if n.isKilled() {
				n = start()
			}
			return len(l.deadLetters(p)) > 0
		})
		l.must(l.expectHandled(p, time.Minute, slices.Delete(names, runsBeforeStall, runsBeforeStall+1)...))
		l.must(l.expectDeadLetters(p, poison))
		if slices.ContainsFunc(l.runsOf(), func(r run) bool { return r.attempt > 1 }) {
			t.Error("a message has lost an attempt")
		}
	})
}

func TestPrefetchIsBoundedWhenMessagesTurnLarge(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		const small, large, size = 16, 48, 400 << 10
		l, p, names := newLab(t), findPath("Any"), numbered(200)
		l.start(first, p, func(ctx context.Context, r *run) error {
			if i := slices.Index(names, r.name); i >= small && i < small+2 {
				return busyFor(ctx, 200*time.Millisecond)
			}
			return nil
		}, cluster.Concurrency(2))
		l.whilePaused(p, func() {
			l.send(p, names[:small]...)
			for _, name := range names[small : small+large] {
				l.must(p.send(l.ctx, l.client(), body{Name: name, Padding: strings.Repeat("x", size)}))
			}
			l.send(p, names[small+large:]...)
		})
		pass(100 * time.Millisecond)
		if held := l.countDelivered(p); held*size > 12<<20 {
			t.Errorf("the worker holds %d large messages", held)
		}
		l.must(l.expectHandled(p, time.Second, names...))
	})
}

// A nak would count as a crash.
func TestPrefetchedMessagesThatTheirQueueRefusesGetNoNak(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		b := stallBacklog(t, findPath("Any"), time.Millisecond)
		js, err := jetstream.New(b.client().Conn())
		b.must(err)
		work, err := js.Stream(b.ctx, "catga_test_WORK")
		b.must(err)
		config := work.CachedInfo().Config
		config.MaxMsgs = int64(work.CachedInfo().State.Msgs)
		_, err = js.UpdateStream(b.ctx, config)
		b.must(err)
		unstarted, naks := b.listUnstarted(), b.countRequests("$JS.EVENT.ADVISORY.CONSUMER.MSG_NAKED.catga_test_WORK.>")
		left := make(chan error, 1)
		go func() { left <- b.worker.Leave(b.ctx) }()
		pass(300 * time.Millisecond)
		if held := b.countDelivered(b.path); naks.Load() > 0 || held != backlogSlots {
			t.Errorf("%d messages have got a nak, and %d are unacknowledged", naks.Load(), held)
		}
		close(b.release)
		b.must(<-left)
		b.start(second, b.path, succeed)
		b.expectFirstAttempts(time.Minute, unstarted)
	})
}
