package queue_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/routing/internal/handler"
	"github.com/catga/catga-go/routing/internal/msgstore"
	"github.com/catga/catga-go/routing/internal/queue"
)

// scheduleLab is a cluster with small streams in fake time, which starts at midnight UTC.
type scheduleLab struct {
	t      *testing.T
	server *natstest.Mem
	js     jetstream.JetStream
	config msgstore.Config
	sender *msgstore.Store

	mu      sync.Mutex
	handled []*handler.Message
	log     strings.Builder
}

func inScheduleLab(t *testing.T, test func(*testing.T, *scheduleLab)) {
	natstest.Bubble(t, func(t *testing.T) {
		l := &scheduleLab{t: t, server: natstest.Memory(t)}
		l.js = must(jetstream.New(l.server.Dial(t)))
		l.config = msgstore.Config{
			Cluster: cluster, Node: "a", Streams: provision.Options{MaxBytes: 1 << 20}, Log: slog.New(slog.NewTextHandler(l, nil)),
		}
		l.sender = l.openStore()
		test(t, l)
	})
}

func (l *scheduleLab) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.log.Write(line)
}

func (l *scheduleLab) logged(text string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Contains(l.log.String(), text)
}

func (l *scheduleLab) check(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

func (l *scheduleLab) openStore() *msgstore.Store {
	return must(msgstore.Open(l.t.Context(), l.server.Dial(l.t), l.config))
}

// startNode starts a node whose handler fails the first attempt of the message "retry".
func (l *scheduleLab) startNode() *queue.Queue {
	k := handler.New(handler.Kind{Name: "k", MinBackoff: 5 * time.Second, Handle: handle(func(_ context.Context, m *handler.Message) error {
		if m.ID == "retry" && m.Attempt == 1 {
			return errNo
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		l.handled = append(l.handled, m)
		return nil
	})})
	q := newQueue(l.openStore(), queue.Config{Kinds: map[string]*handler.Runner{"k": k}})
	l.t.Cleanup(func() { _ = q.Close() })
	l.check(errors.Join(q.Prepare(l.t.Context()), q.Start(l.t.Context())))
	return q
}

// ids returns the IDs of the handled messages that start with prefix.
func (l *scheduleLab) ids(prefix string) (ids []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range l.handled {
		if strings.HasPrefix(m.ID, prefix) {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

func (l *scheduleLab) wantRuns(prefix string, n int) {
	l.t.Helper()
	if ids := l.ids(prefix); len(ids) != n {
		l.t.Errorf("%s ran %d times, want %d: %q", prefix, len(ids), n, ids)
	}
}

func (l *scheduleLab) schedule(name, spec string, size int) {
	l.t.Helper()
	l.check(l.sender.SetSchedule(l.t.Context(), msgstore.Schedule{Name: name, Spec: spec, Kind: "k", Data: make([]byte, size)}))
}

func (l *scheduleLab) delay(id string, d time.Duration) {
	l.t.Helper()
	l.check(l.sender.Send(l.t.Context(), msgstore.Message{To: msgstore.Any, Kind: "k", ID: id, After: d}))
}

// runOutOfStorage makes the account refuse all writes for d.
func (l *scheduleLab) runOutOfStorage(d time.Duration) {
	limits := natstest.MemoryOnly()
	full := limits[""]
	full.MaxMemory = 1
	limits[""] = full
	l.check(l.server.Server.GlobalAccount().UpdateJetStreamLimits(limits))
	time.Sleep(d) // Messages come due meanwhile.
	l.check(l.server.Server.GlobalAccount().UpdateJetStreamLimits(natstest.MemoryOnly()))
}

// useReleasedStream recreates LATER without per-message TTLs, as the first releases create it.
func (l *scheduleLab) useReleasedStream() {
	config := must(l.js.Stream(l.t.Context(), l.sender.Stream(msgstore.Later))).CachedInfo().Config
	config.AllowMsgTTL = false
	l.check(l.js.DeleteStream(l.t.Context(), config.Name))
	must(l.js.CreateStream(l.t.Context(), config))
	l.sender = l.openStore()
}

// scheduleAsReleased stores a schedule without a retention, as the first releases do.
func (l *scheduleLab) scheduleAsReleased(name, spec string, size int) {
	names := wire.Cluster(cluster)
	must(l.js.PublishMsg(l.t.Context(), &nats.Msg{Subject: names.ScheduleSubject(name), Data: make([]byte, size), Header: nats.Header{
		wire.HeaderFrom: {"old"}, wire.HeaderSchedule: {spec}, wire.HeaderDelay: {spec},
		wire.HeaderScheduleTarget: {names.Subject(wire.Due, msgstore.Any.Destination("k"))},
	}}))
}

func TestTicksOfDifferentSpecsHaveDifferentIDs(t *testing.T) {
	inScheduleLab(t, func(t *testing.T, l *scheduleLab) {
		l.startNode()
		for _, spec := range []string{"3,58 * * * * *", "8,58 * * * * *"} {
			l.schedule("report", spec, 0)
			time.Sleep(5 * time.Second) // Each spec ticks once, and both tick next at second 58.
		}
		if ids := l.ids("report"); len(ids) != 2 || ids[0] == ids[1] {
			t.Errorf("got the IDs %q, want two different ones", ids)
		}
	})
}

func TestOneShotScheduleFiresOnce(t *testing.T) {
	inScheduleLab(t, func(t *testing.T, l *scheduleLab) {
		l.startNode()
		at := func(d time.Duration) string { return "@at " + time.Now().Add(d).UTC().Format(time.RFC3339) }
		specs := map[string]string{"future": at(3 * time.Second), "past": at(-time.Hour), "ancient": at(-1000 * time.Hour)}
		for range 2 {
			for name, spec := range specs {
				l.schedule(name, spec, 0)
			}
			time.Sleep(3 * time.Minute) // The deduplication window must pass.
		}
		l.wantRuns("future", 1)
		l.wantRuns("past", 1)
		l.wantRuns("ancient", 0)
		if !l.logged("schedule=ancient") {
			t.Error("the ignored schedule is not reported")
		}

		l.schedule("future", "@daily", 0)
		l.schedule("future", specs["future"], 0)
		if left := must(l.sender.Schedules(t.Context())); len(left) != 0 {
			t.Errorf("the replaced schedule remains: %v", left)
		}
		l.schedule("future", at(time.Second), 0)
		time.Sleep(3 * time.Second) // A new time fires again.
		if ids := l.ids("future"); len(ids) != 2 || ids[0] == ids[1] {
			t.Errorf("got the IDs %q, want two different ones", ids)
		}
	})
}

func TestDueMessagesFireAfterNATSWasOutOfStorage(t *testing.T) {
	inScheduleLab(t, func(t *testing.T, l *scheduleLab) {
		l.startNode()
		l.schedule("often", "@every 1s", 0)
		l.schedule("daily", "0 1 0 * * *", 0)
		l.schedule("hourly", "@every 1h", 0)
		l.schedule("once", "@at "+time.Now().Add(time.Minute).UTC().Format(time.RFC3339), 0)
		l.delay("reminder", time.Minute)
		l.delay("canceled", time.Minute)
		l.delay("tomorrow", 24*time.Hour)
		l.delay("retry", 0)
		time.Sleep(2500 * time.Millisecond) // The first attempt of "retry" fails.
		l.runOutOfStorage(5 * time.Minute)
		l.check(l.sender.Cancel(t.Context(), "canceled"))
		before := len(l.ids("often"))
		time.Sleep(time.Minute) // The watchdog needs up to 10 s, and must not fire anything twice afterwards.
		for name, n := range map[string]int{"daily": 1, "once": 1, "reminder": 1, "retry": 1, "hourly": 0, "canceled": 0, "tomorrow": 0} {
			l.wantRuns(name, n)
		}
		if n := len(l.ids("often")) - before; n < 45 || n > 61 {
			t.Errorf("%d ticks of @every 1s in the minute after the outage", n)
		}
	})
}

func TestScheduleResumesIfNoNodeSawItStall(t *testing.T) {
	inScheduleLab(t, func(t *testing.T, l *scheduleLab) {
		l.schedule("interval", "@every 5s", 0)
		l.schedule("cron", "*/5 * * * * *", 0)
		l.delay("reminder", time.Second)
		l.runOutOfStorage(10 * time.Minute)
		l.startNode()
		time.Sleep(time.Minute) // The watchdog needs up to 30 s.
		l.wantRuns("reminder", 1)
		for _, name := range []string{"interval", "cron"} {
			if n := len(l.ids(name)); n < 6 || n > 13 {
				t.Errorf("%s ticked %d times", name, n)
			}
		}
	})
}

// A node can forward a tick without recording it, which must not cause a second run.
func TestUnrecordedTicksAreNotRepeated(t *testing.T) {
	inScheduleLab(t, func(t *testing.T, l *scheduleLab) {
		l.scheduleAsReleased("interval", "@every 45s", 0)
		l.scheduleAsReleased("cron", "0 * * * * *", 0)
		due := must(l.js.CreateConsumer(t.Context(), l.sender.Stream(msgstore.Later), jetstream.ConsumerConfig{
			Durable: wire.DueConsumer, FilterSubject: wire.Cluster(cluster).Subject(wire.Due, ">"),
		}))
		defer must(due.Consume(func(m jetstream.Msg) {
			e := must(l.sender.ParseDelivery(&nats.Msg{
				Subject: m.Subject(), Reply: m.Reply(), Header: m.Headers(), Sub: &nats.Subscription{},
			}))
			if err := errors.Join(l.sender.Forward(t.Context(), e, e.Destination), m.Ack()); err != nil {
				t.Error(err)
			}
		})).Stop()
		time.Sleep(4 * time.Minute) // The first ticks leave the deduplication window.
		watchdog := l.sender.NewWatchdog(msgstore.Later)
		for range 25 {
			l.check(watchdog.Check(t.Context()))
			time.Sleep(10 * time.Second) // The interval between checks.
		}
		work := must(l.js.Stream(t.Context(), l.sender.Stream(msgstore.Work))).CachedInfo().State.Msgs
		if want := uint64(490/45 + 490/60); work != want || l.logged("stalled") {
			t.Errorf("%d ticks, want %d; log: %s", work, want, &l.log)
		}
	})
}

func TestTicksDoNotEvictDelayedMessages(t *testing.T) {
	natstest.Heavy(t)
	const size = 12 << 10
	for name, setUp := range map[string]func(*scheduleLab){
		"one schedule": func(l *scheduleLab) { l.schedule("tick", "@every 1s", size) },
		"many schedules": func(l *scheduleLab) {
			for i := range 7 {
				l.schedule(fmt.Sprint("tick", i), []string{"@every 1s", "* * * * * *"}[i%2], size)
			}
		},
		"declared by a release and again": func(l *scheduleLab) {
			l.useReleasedStream()
			l.scheduleAsReleased("tick", "@every 1s", size)
			l.schedule("tick", "@every 1s", size)
		},
		"declared only by a release": func(l *scheduleLab) {
			l.useReleasedStream()
			l.scheduleAsReleased("tick", "@every 1s", size)
			q := l.startNode()
			time.Sleep(time.Second) // The watchdog makes its first check.
			l.check(q.Leave(l.t.Context()))
		},
	} {
		t.Run(name, func(t *testing.T) {
			inScheduleLab(t, func(t *testing.T, l *scheduleLab) {
				setUp(l)
				l.delay("reminder", 2*time.Minute)
				schedules := len(must(l.sender.Schedules(t.Context())))
				time.Sleep(100 * time.Second) // The ticks would overflow LATER.
				if left := len(must(l.sender.Schedules(t.Context()))); left != schedules {
					t.Errorf("%d of %d schedules are left", left, schedules)
				}
				l.startNode()
				time.Sleep(25 * time.Second) // The reminder comes due.
				l.wantRuns("reminder", 1)
				if !l.logged("older than the retention") {
					t.Error("the expired ticks are not reported")
				}
			})
		})
	}
}

func TestTicksWithinTheRetentionAllRun(t *testing.T) {
	inScheduleLab(t, func(t *testing.T, l *scheduleLab) {
		l.schedule("tick", "@every 1s", 100)
		time.Sleep(100 * time.Second) // Ticks pile up without a node.
		l.startNode()
		time.Sleep(30500 * time.Millisecond) // The watchdog checks several times.
		if ids := slices.Compact(slices.Sorted(slices.Values(l.ids("tick")))); len(ids) != 130 {
			t.Errorf("%d different ticks ran, want 130", len(ids))
		}
		l.wantRuns("tick", 130)
		if l.logged("WARN") {
			t.Errorf("unexpected warning: %s", &l.log)
		}
	})
}

func TestChangingTheRetentionKeepsAnInterval(t *testing.T) {
	inScheduleLab(t, func(t *testing.T, l *scheduleLab) {
		l.scheduleAsReleased("tick", "@every 10m", 0)
		time.Sleep(5 * time.Minute) // Storing the schedule again now would postpone its tick by 5 minutes.
		l.schedule("tick", "@every 10m", 0)
		l.startNode()
		time.Sleep(16 * time.Minute) // Two ticks are due.
		l.wantRuns("tick", 2)
		if stored := must(l.sender.Schedules(t.Context()))[0]; stored.Header.Get(wire.HeaderScheduleTTL) == "" {
			t.Error("the schedule has no retention")
		}
	})
}

func TestScheduleWarnsIfTicksCannotExpire(t *testing.T) {
	inScheduleLab(t, func(t *testing.T, l *scheduleLab) {
		l.config.Streams.NoProvision = true
		l.useReleasedStream()
		l.schedule("tick", "@every 1s", 0)
		l.startNode()
		time.Sleep(3500 * time.Millisecond) // Three ticks are due.
		l.wantRuns("tick", 3)
		if !l.logged("catga streams upgrade") {
			t.Error("the log does not name the fix")
		}
	})
}

func TestWatchdogWarnsAboutLimitsThatDropMessages(t *testing.T) {
	inScheduleLab(t, func(t *testing.T, l *scheduleLab) {
		config := must(l.js.Stream(t.Context(), l.sender.Stream(msgstore.Later))).CachedInfo().Config
		config.MaxAge = time.Hour
		must(l.js.UpdateStream(t.Context(), config))
		l.check(l.sender.NewWatchdog(msgstore.Later).Check(t.Context()))
		if !l.logged("--max-age=0") {
			t.Error("the log does not name the fix")
		}
	})
}

// slowContext makes each operation that derives a timeout from it take a millisecond, as on a busy machine.
type slowContext struct{ context.Context }

func (c slowContext) Deadline() (time.Time, bool) {
	time.Sleep(time.Millisecond) // Fake time passes only while everything sleeps.
	return c.Context.Deadline()
}

func TestLargeDelayedBatchEvictsNothing(t *testing.T) {
	inScheduleLab(t, func(t *testing.T, l *scheduleLab) {
		l.delay("reminder", time.Hour)
		batch := slices.Repeat([]msgstore.Message{{To: msgstore.Any, Kind: "k", After: time.Hour, Data: make([]byte, 8<<10)}}, 200)
		if errs := l.sender.SendBatch(slowContext{t.Context()}, batch); !errors.Is(errors.Join(errs...), outcome.ErrFull) {
			t.Errorf("a batch that is larger than LATER: %v", errs)
		}
		if err := l.sender.Cancel(t.Context(), "reminder"); err != nil {
			t.Errorf("the earlier message was evicted: %v", err)
		}
	})
}

func TestRetriesDoNotCountAsCrashesWhileNATSIsOutOfStorage(t *testing.T) {
	inScheduleLab(t, func(t *testing.T, l *scheduleLab) {
		attempts := 0
		k := handler.New(handler.Kind{Name: "k", Retries: 20, MaxBackoff: time.Second, Handle: handle(func(_ context.Context, m *handler.Message) error {
			time.Sleep(100 * time.Millisecond) // The storage runs out during the first attempt.
			l.mu.Lock()
			defer l.mu.Unlock()
			if attempts++; attempts < 12 {
				return errNo
			}
			l.handled = append(l.handled, m)
			return nil
		})})
		q := newQueue(l.sender, queue.Config{Kinds: map[string]*handler.Runner{"k": k}})
		defer q.Close()
		l.check(errors.Join(q.Prepare(t.Context()), q.Start(t.Context())))
		l.delay("flaky", 0)
		l.runOutOfStorage(time.Minute)
		l.wantRuns("flaky", 1)
	})
}
