package keys

import (
	"context"
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/inspect/overview"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/routing/internal/handler"
	"github.com/catga/catga-go/routing/internal/members"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

// storeMany stores messages of the kind "k" in a partition. key returns the key of each.
func (n *node) storeMany(t testing.TB, partition, count, size int, key func(i int) string) {
	t.Helper()
	for i := range count {
		m := &nats.Msg{
			Subject: n.names.Absolute(fmt.Sprint("key.", partition)), Data: make([]byte, size),
			Header: nats.Header{msgstore.HeaderKey: {key(i)}, msgstore.HeaderKind: {"k"}},
		}
		err := error(nil)
		if i%500 == 499 || i == count-1 {
			_, err = n.js.PublishMsg(t.Context(), m)
		} else {
			err = n.nc.PublishMsg(m)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// countStored returns the number of messages in the stream, including checkpoints.
func (n *node) countStored(t testing.TB) int {
	t.Helper()
	s, err := n.js.Stream(t.Context(), n.stream)
	if err != nil {
		t.Fatal(err)
	}
	return int(s.CachedInfo().State.Msgs)
}

// A key has more messages than a checkpoint lists. Other keys run, exactly once even across a takeover, and the backlog
// is counted in full.
func TestHotKeyDelaysOnlyItself(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		const backlog = maxListed + 500
		l := newLab(t)
		keys := keysOf(3, 21)
		var ran runs
		handle := func(ctx context.Context, m *handler.Message) error {
			if m.Key == keys[0] {
				<-ctx.Done()
				return ctx.Err()
			}
			ran.add(m.ID)
			return nil
		}
		a := l.join(t, "a", handle)
		begin := time.Now()
		a.storeMany(t, 3, backlog, 0, func(int) string { return keys[0] })
		for _, key := range keys[1:] {
			a.send(t, key, key)
		}
		natstest.Eventually(t, "the other keys have run", func() bool { return ran.len() == 20 })
		natstest.Eventually(t, "the checkpoint has marks", func() bool {
			p, _, err := a.progressOf(t, 3)
			return err == nil && len(p.Open) == maxListed && len(p.Marks.Keys) == 1
		})
		if w := reportOf(t, a).Keyed["k"]; w.Messages != backlog || w.Oldest.Sub(begin).Abs() > time.Second {
			t.Errorf("the backlog is %+v", w)
		}
		a.kill()
		b := l.join(t, "b", handle)
		b.send(t, keys[1], "after the takeover")
		natstest.Eventually(t, "the next message has run", func() bool { return ran.len() == 21 })
		if twice := ran.twice(); twice != nil {
			natstest.Violationf(t, "these ran twice: %v", twice)
		}
		// A successor may repeat finished messages beyond the list, so they do not stay in the stream for a minute.
		natstest.Eventually(t, "the finished messages are deleted", func() bool {
			return b.countStored(t) <= backlog+msgstore.Partitions+1
		})
		time.Sleep(10 * time.Second) // two steps of the history
		past := reportOf(t, b).KeyedPast["k"]
		if p := past[len(past)-2]; p.Waiting != backlog-1 || p.Waited <= 0 {
			t.Errorf("the history has %+v", p)
		}
	})
}

func TestQueuedMessagesAreSmall(t *testing.T) {
	const messages = 500_000
	heapSize := func() int {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int(stats.HeapAlloc)
	}
	d := ofKeys(&dispatcher{})
	before := heapSize()
	for seq := range uint64(messages) {
		d.addMessage(read.Message{Seq: seq + 1, Header: nats.Header{msgstore.HeaderKey: {"hot"}, msgstore.HeaderKind: {"k"}}})
	}
	if each := (heapSize() - before) / d.queues.size; each > 48 {
		t.Errorf("a queued message takes %d bytes", each)
	}
	runtime.KeepAlive(&d)
}

// A kind that nobody handles has more keys than a checkpoint can mark. What other kinds finish is still recorded.
func TestStalledKindNeedsNoMarks(t *testing.T) {
	var l keyQueues
	for seq := range uint64(100) {
		l.add(&message{seq: seq + 1, key: fmt.Sprint(seq), kind: "stalled"})
	}
	l.addFinished("other", 101)
	p := l.snapshot(time.Time{}, 10, maxCheckpointBytes)
	if _, done := p.Marks.lookup(101, "other", hashKey("x")); !done || len(p.Marks.Keys) > 0 || p.Read != 10 {
		t.Errorf("the checkpoint is %+v", p)
	}
}

// With one message per key, the dispatcher does not offer more than the workers can start, and quick messages share
// assignments.
func TestManyKeysCostFewCalls(t *testing.T) {
	natstest.Heavy(t)
	for name, c := range map[string]struct {
		messages int
		work     time.Duration
		maxCalls float64 // per message
	}{
		"quick": {messages: 4000, work: time.Millisecond, maxCalls: 0.25},
		"slow":  {messages: 1000, work: 80 * time.Millisecond, maxCalls: 2},
	} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				l := newLab(t)
				var done, calls atomic.Int64
				l.onPick = func() { calls.Add(1) }
				n := l.join(t, "n", func(context.Context, *handler.Message) error {
					time.Sleep(c.work) // stands in for work
					done.Add(1)
					return nil
				})
				n.runner.Pause()
				for partition := range msgstore.Partitions {
					n.storeMany(t, partition, c.messages/msgstore.Partitions, 0, func(i int) string { return fmt.Sprint(i) })
				}
				time.Sleep(time.Second) // the dispatchers read the backlog
				calls.Store(0)
				begin := time.Now()
				n.runner.Resume()
				natstest.Eventually(t, "all have run", func() bool { return int(done.Load()) == c.messages })
				took, ideal := time.Since(begin), c.work*time.Duration(c.messages)/16
				each := float64(calls.Load()) / float64(c.messages)
				t.Logf("%.2f calls per message; %v, ideally %v", each, took, ideal)
				if each > c.maxCalls || took > ideal*5/4+time.Second/2 {
					t.Error("too many calls, or idle slots")
				}
			})
		})
	}
}

// The limit follows the offers of the workers, however long the backlog lasts.
func TestWindowFollowsOffers(t *testing.T) {
	w, workers := newWindow(), []*members.Member{{Token: "a"}, {Token: "b"}, {Token: "without an offer"}}
	for range 200 {
		w.running = w.limit
		w.widen(true)
		w.recordOffer("a", slotUsage{1: 10, 2: 10, 3: 10}.offer(0, 16), workers) // an equal share: 4
		w.recordOffer("b", slotUsage{0: 9, 1: 4}.offer(0, 16), workers)          // the free slots: 12
	}
	if w.limit != 30 {
		t.Errorf("the limit is %d, want 3 × 8 and a quarter", w.limit)
	}
	if w.recordOffer("a", 4, workers[:1]); w.limit != 5 || len(w.slots) != 1 {
		t.Errorf("after two workers have left: %+v", w)
	}
}

// Quick handlers get through fewer messages per assignment if the machine is saturated, which less concurrency cures,
// or if NATS is far away, which it does not.
func TestWindowBacksOffUnderCongestion(t *testing.T) {
	for name, c := range map[string]struct {
		finished func(limit int) int
		min, max int
	}{
		"saturated": {func(limit int) int { return min(160/limit, maxBatchSize) }, 8, 16},
		"far away":  {func(int) int { return 3 }, 100, 100},
	} {
		w := newWindow()
		w.capacity, w.bestBatch = 100, maxBatchSize
		for range 200 {
			w.widen(true)
			for range w.limit / 2 { // an assignment lasts two ticks
				w.recordBatch(c.finished(w.limit), maxBatchSize, true)
			}
		}
		if w.limit < c.min || w.limit > c.max {
			t.Errorf("%s: the limit is %d, want %d to %d", name, w.limit, c.min, c.max)
		}
	}
}

// Messages that finish behind a stuck one are deleted only after a minute, and then gradually. If they use up half of
// the stream, they are deleted without delay.
func TestDeletesArePaced(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		const messages = 2000
		l := newLab(t)
		l.options.MaxBytes = 4 << 20
		var done atomic.Int64
		n := l.join(t, "n", func(ctx context.Context, m *handler.Message) error {
			if m.ID == "stuck" {
				<-ctx.Done()
			}
			done.Add(1)
			return nil
		})
		n.send(t, keysOf(3, 1)[0], "stuck")
		time.Sleep(2 * maxPurgeDelay) // the age of the stuck message does not matter
		n.storeMany(t, 3, messages, 0, func(i int) string { return fmt.Sprint(i) })
		natstest.Eventually(t, "all have run", func() bool { return done.Load() == messages })
		time.Sleep(maxPurgeDelay - 5*time.Second) // a purge could still reach them
		stored := n.countStored(t)
		if stored < messages {
			t.Errorf("only %d messages are left before the delay has passed", stored)
		}
		for range 200 {
			time.Sleep(100 * time.Millisecond) // the interval in which deletes are counted
			before := stored
			if stored = n.countStored(t); before-stored > 60 {
				t.Fatalf("%d deletes within 100 ms", before-stored)
			}
		}
		if stored > 20 {
			t.Errorf("%d messages are left", stored)
		}
		n.storeMany(t, 3, 300, 10_000, func(i int) string { return fmt.Sprint(i) })
		natstest.Eventually(t, "the space is free again", func() bool { return n.countStored(t) <= 20 })
	})
}

func reportOf(t *testing.T, n *node) overview.Answer {
	a := overview.Answer{Retries: map[string]overview.Retries{}}
	n.Report(t.Context(), &a)
	return a
}

// A window takes silence for acceptance, and each assignment costs a goroutine. While long handlers occupy all slots, only
// refusals tell it how many there are.
func TestLateRepliesDoNotFloodAFullWorker(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		l := newLab(t)
		var isStalled atomic.Bool
		var stalled atomic.Int64
		resume := make(chan struct{})
		defer close(resume)
		l.onPick = func() {
			if isStalled.Load() {
				stalled.Add(1)
				<-resume
			}
		}
		n := l.join(t, "n", func(ctx context.Context, _ *handler.Message) error {
			<-ctx.Done()
			return ctx.Err()
		})
		n.storeMany(t, 0, 3000, 0, func(i int) string { return fmt.Sprint(i) })
		time.Sleep(3 * time.Second)
		isStalled.Store(true)
		time.Sleep(4 * time.Second)
		if got := stalled.Load(); got == 0 || got > 400 {
			t.Errorf("%d assignments wait for a worker with 16 slots", got)
		}
	})
}
