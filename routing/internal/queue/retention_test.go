package queue_test

import (
	"bytes"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

func TestDeclaringSchedulesNeedsFewRequests(t *testing.T) {
	natstest.Heavy(t)
	inScheduleLab(t, func(t *testing.T, l *scheduleLab) {
		const callers, schedules, size = 8, 304, 100
		var counts, reads atomic.Int64
		spy := l.server.Dial(t)
		must(spy.Subscribe("$JS.API.STREAM.INFO.*", func(m *nats.Msg) {
			if bytes.Contains(m.Data, []byte("subjects_filter")) {
				counts.Add(1)
			}
		}))
		must(spy.Subscribe("$JS.API.STREAM.MSG.GET.*", func(*nats.Msg) { reads.Add(1) }))
		l.check(spy.Flush())
		var declaring sync.WaitGroup
		for caller := range callers {
			declaring.Go(func() {
				for i := caller; i < schedules; i += callers {
					c := msgstore.Schedule{Name: fmt.Sprint("s", i), Spec: "@every 1h", Kind: "k", Data: make([]byte, size)}
					if err := l.sender.SetSchedule(t.Context(), c); err != nil {
						t.Error(err)
					}
				}
			})
		}
		declaring.Wait()
		time.Sleep(time.Millisecond) // The spy receives the last requests.
		// Each doubling of the schedules is worth a few counts per caller, and one read of every schedule. A caller whose
		// count was overtaken can repeat those reads. Reading all schedules for each declaration would take 46,000.
		if counts.Load() > schedules/2 || reads.Load() > callers*schedules {
			t.Errorf("%d schedules were counted %d times and caused %d reads", schedules, counts.Load(), reads.Load())
		}
	})
}

func TestConcurrentDeclarationsShareTheSpaceForTicks(t *testing.T) {
	inScheduleLab(t, func(t *testing.T, l *scheduleLab) {
		const schedules, size = 16, 2 << 10
		var declaring sync.WaitGroup
		for i := range schedules {
			declaring.Go(func() {
				c := msgstore.Schedule{Name: fmt.Sprint("s", i), Spec: "@every 1s", Kind: "k", Data: make([]byte, size)}
				if err := l.sender.SetSchedule(t.Context(), c); err != nil {
					t.Error(err)
				}
			})
		}
		declaring.Wait()
		var reserved int64
		for _, s := range must(l.sender.Schedules(t.Context())) {
			reserved += size * int64(must(time.ParseDuration(s.Header.Get(wire.HeaderScheduleTTL))).Seconds())
		}
		if limit := l.config.Streams.MaxBytes / 3; reserved > limit {
			t.Errorf("ticks may occupy %d bytes, want at most %d", reserved, limit)
		}
	})
}

func TestTicksForAFullDestinationDoNotFillLater(t *testing.T) {
	inScheduleLab(t, func(t *testing.T, l *scheduleLab) {
		l.startNode()
		accept := l.refuseWrites(msgstore.Work)
		l.delay("reminder", 60*time.Second)
		l.schedule("tick", "@every 1s", 32<<10)
		time.Sleep(55 * time.Second) // The ticks would overflow LATER.
		accept()
		time.Sleep(10 * time.Second) // The reminder comes due.
		l.wantRuns("reminder", 1)
		if n := len(l.ids("tick")); n < 13 || n > 22 || !l.logged("while their destination was full") {
			t.Errorf("%d ticks ran, want those within the retention and a warning about the others", n)
		}
	})
}

func TestBlockedMessagesDoNotPinLater(t *testing.T) {
	natstest.Heavy(t)
	inScheduleLab(t, func(t *testing.T, l *scheduleLab) {
		l.startNode()
		l.refuseWrites(msgstore.Mail)
		for range 13 {
			blocked := msgstore.Message{To: msgstore.Node("a"), Kind: "k", After: time.Second, Data: make([]byte, 36<<10)}
			l.check(l.sender.Send(t.Context(), blocked))
		}
		oldest := func() uint64 {
			return must(l.js.Stream(t.Context(), l.sender.Stream(msgstore.Later))).CachedInfo().State.FirstSeq
		}
		time.Sleep(20 * time.Second) // Their copies reach the limit for blocked messages.
		before := oldest()
		time.Sleep(20 * time.Second) // Each message is tried again several times.
		if oldest() == before {
			t.Error("the oldest due message stays in LATER, and with it all acknowledged ones behind it")
		}
	})
}
