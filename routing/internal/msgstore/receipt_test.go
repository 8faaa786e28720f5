package msgstore_test

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/natstest/testbed"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

const day = 24 * time.Hour

// newRow returns a reminder as the relay of an outbox sends it. Its body is the outbox and the ID of the row, such as "a1".
func newRow(outbox string, id int64, after time.Duration) msgstore.Message {
	row := wire.Row{Outbox: outbox, ID: id, Time: time.Now()}
	return msgstore.Packed{Message: reminder(fmt.Sprint(outbox, id), after), Row: row}.Unpack()
}

func (r race) relay(rows ...msgstore.Message) {
	r.Helper()
	r.check(cmp.Or(r.fast.SendBatch(r.Context(), rows)...))
}

func (r race) wantPending(want string) {
	r.Helper()
	r.wantLast(msgstore.Later, r.fast.DelayedSubject("x"), want)
}

func TestRepeatedRowChangesNothing(t *testing.T) {
	cases := []struct {
		name  string
		delay time.Duration // of the row that is repeated
		then  func(r race, row msgstore.Message)
		want  string
	}{
		{"pending", day, func(r race, row msgstore.Message) { r.relay(row) }, "a1"},
		{"moved", day, func(r race, row msgstore.Message) {
			r.relay(row)
			r.relay(newRow("a", 2, day))
		}, "a2"},
		{"overtaken", day, func(r race, _ msgstore.Message) { r.relay(newRow("a", 2, day)) }, "a2"},
		{"moved by another outbox", day, func(r race, row msgstore.Message) {
			r.relay(row)
			r.relay(newRow("b", 1, day))
		}, "b1"},
		{"moved by Send", day, func(r race, row msgstore.Message) {
			r.relay(row)
			r.check(r.fast.Send(r.Context(), reminder("plain", day)))
		}, "plain"},
		{"canceled", day, func(r race, row msgstore.Message) {
			r.relay(row)
			r.check(r.fast.Cancel(r.Context(), "x"))
		}, ""},
		{"successor canceled", day, func(r race, row msgstore.Message) {
			r.relay(row, newRow("a", 2, day))
			r.check(r.fast.Cancel(r.Context(), "x"))
		}, ""},
		{"skipped for a successor that has fired", day, func(r race, row msgstore.Message) {
			r.check(r.fast.Send(r.Context(), reminder("plain", day)))
			r.relay(row, newRow("a", 2, time.Second))
			time.Sleep(2 * time.Second) // The successor fires.
		}, ""},
		{"fired before a Send", 200 * time.Millisecond, func(r race, row msgstore.Message) {
			r.relay(row)
			time.Sleep(600 * time.Millisecond) // The row fires.
			r.check(r.fast.Send(r.Context(), reminder("plain", day)))
		}, "plain"},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			runRace(t, func(r race) {
				row := newRow("a", 1, c.delay)
				c.then(r, row)
				r.relay(row)
				r.wantPending(c.want)

				time.Sleep(3 * time.Minute) // The deduplication window ends.
				r.relay(row)
				r.wantPending(c.want)

				r.relay(newRow("a", 3, day))
				r.wantPending("a3")
			})
		})
	}
}

func TestStalledRowMissesNoReceipt(t *testing.T) {
	for write := range 2 { // The second write follows the reads of a replacement.
		runRace(t, func(r race) {
			r.check(r.fast.Send(r.Context(), reminder("plain", day)))
			row := newRow("a", 1, day)
			r.skip = write
			r.overtake(delayedWrites, testbed.Stall, func() error { return r.slow.Send(r.Context(), row) }, func() {
				r.relay(row)
				r.check(r.fast.Cancel(r.Context(), "x"))
			})
			r.wantPending("")
		})
	}
}

func TestOutboxThatReusesItsIDsIsNoRepeat(t *testing.T) {
	runRace(t, func(r race) {
		r.relay(newRow("a", 8, day), newRow("a", 9, day))
		time.Sleep(time.Minute) // The outbox is restored from a backup.
		r.relay(newRow("a", 1, day))
		r.wantPending("a1")
	})
}

func TestRowReplacesASendDespiteASlowClock(t *testing.T) {
	runRace(t, func(r race) {
		row := newRow("a", 1, day)
		time.Sleep(500 * time.Millisecond) // The clock of the outbox is behind by this much.
		r.check(r.fast.Send(r.Context(), reminder("plain", day)))
		r.relay(row)
		r.wantPending("a1")
	})
}

func TestRowReplacesAPredecessorThatNamesNoRow(t *testing.T) {
	runRace(t, func(r race) {
		row := newRow("a", 2, day)
		time.Sleep(time.Minute) // The relay of an earlier release is this far behind.
		r.check(r.fast.Send(r.Context(), reminder("a1", day)))
		stored, _, err := read.Get(r.Context(), r.fast.NC, r.fast.Stream(msgstore.Later), read.Query{LastBySubj: r.fast.DelayedSubject("x")})
		r.check(err)
		unnamed := &nats.Msg{Subject: stored.Subject, Data: stored.Data, Header: nats.Header{}}
		for _, name := range []string{wire.HeaderAccepted, wire.HeaderSchedule, wire.HeaderScheduleTarget} {
			unnamed.Header[name] = stored.Header[name]
		}
		must(r.fast.JS.PublishMsg(r.Context(), unnamed))

		r.relay(row)
		r.wantPending("a2")
	})
}

func TestRepeatedRowUndoesAStaleFiring(t *testing.T) {
	runRace(t, func(r race) {
		r.slowFirstRound()
		r.check(r.fast.Send(r.Context(), reminder("old", crossingDelay)))
		row := newRow("a", 1, time.Hour)
		r.cross(delayedWrites, 1)
		r.wantError(r.slow.Send(r.withShortDeadline(), row), outcome.ErrUnknown)
		r.relay(row)
		r.wantReminder("a1")
	})
}

func TestPackedMessageOfAnUnknownOutboxIsSentOnce(t *testing.T) {
	runRace(t, func(r race) {
		second, _ := r.fast.Pack(reminder("second", day))
		time.Sleep(time.Minute) // The order of Pack must not matter.
		first, _ := r.fast.Pack(reminder("first", day))

		r.relay(first.Unpack())
		r.relay(second.Unpack())
		r.relay(first.Unpack())
		r.wantPending("second")
	})
}

func TestReceiptsKeepToTheirShare(t *testing.T) {
	natstest.Heavy(t)
	runRace(t, func(r race) {
		later := must(r.fast.JS.Stream(r.Context(), r.fast.Stream(msgstore.Later))).CachedInfo().Config
		later.MaxBytes = 128 << 10 // Each receipt trims the others to eight.
		later.Metadata = nil
		must(r.fast.JS.UpdateStream(r.Context(), later))
		r.check(r.fast.Send(r.Context(), reminder("plain", day)))

		var last msgstore.Message
		for i := range 20 {
			last = newRow("a", int64(i+1), day)
			last.ID = strings.Repeat("y", i+1)
			r.relay(last)
			r.check(r.fast.Cancel(r.Context(), last.ID))
		}
		r.relay(last)

		info, receipts, err := read.CountSubjects(r.Context(), r.fast.NC, later.Name, testCluster.ReceiptSubject("*", "*"))
		r.check(err)
		if receipts != 8 || info.State.Msgs != 9 {
			r.Errorf("LATER has %d receipts among %d messages, want 8 among 9", receipts, info.State.Msgs)
		}
		r.wantPending("plain")
	})
}
