package groups

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/inspect/overview"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/pubsub/groupstate"
	"github.com/catga/catga-go/routing/internal/msgstore"
	"github.com/catga/catga-go/routing/stats"
)

// newOfflineDispatcher returns a dispatcher with one subscription and no connection, and its log.
func newOfflineDispatcher() (*dispatcher, *subscription, *strings.Builder) {
	log, stored := &strings.Builder{}, &msgstore.Store{}
	stored.Log = slog.New(slog.NewTextHandler(log, nil))
	s := &subscription{kind: "billing.from.ORDERS", start: &groupstate.Position{}}
	return &dispatcher{
		Groups: &Groups{Store: stored},
		subs:   []*subscription{s}, keys: map[keyID]*key{},
	}, s, log
}

func TestALateDeliveryOfAForeignStreamIsQueuedOnce(t *testing.T) {
	d, s, _ := newOfflineDispatcher()
	d.foreign, d.cursor = &foreignSource{acks: map[uint64]string{}}, 9
	m := read.Message{Seq: 7, Time: time.Unix(7, 0)}
	d.addDelivery(m, "first")
	d.addDelivery(m, "second")
	if s.size != 1 || d.cursor != 9 || d.foreign.acks[7] != "second" {
		t.Fatalf("%d events are queued, the cursor is %d, and the acks are %v", s.size, d.cursor, d.foreign.acks)
	}
	if p := d.snapshot(d.cursor, maxMarks)[s.kind]; p.At >= m.Seq {
		t.Errorf("the checkpoint counts the message as done: %+v", p)
	}
	d.acknowledge(m.Seq)
	if d.addDelivery(m, "third"); s.size != 1 {
		t.Error("a finished message was queued again")
	}
}

// failNext starts the next event of a subscription and lets it wait for a retry until retryAt.
func failNext(d *dispatcher, s *subscription, retryAt time.Time) {
	k := d.startNext(s)
	k.head().RetryAt = retryAt.UnixMilli()
	d.schedule(k)
}

func TestTheBacklogOfAFailingKeyStallsNothing(t *testing.T) {
	const backlog = 4 * max(maxRetrying, maxMarks, readAhead)
	d, s, _ := newOfflineDispatcher()
	d.caughtUp = true
	for seq := range uint64(backlog) {
		d.add(s, &read.Message{Seq: seq + 1}, "stuck")
	}
	if failNext(d, s, time.Now()); !d.wantsMore() {
		t.Error("the dispatcher stops reading")
	}
	for i, key := range []string{"other", ""} {
		want := uint64(backlog + 1 + i)
		d.add(s, &read.Message{Seq: want}, key)
		if seq, ok := s.nextSeq(); !ok || seq != want {
			t.Fatalf("the next event is %d (%v), want %d", seq, ok, want)
		}
		k := d.startNext(s)
		d.removeEntries(k, k.head(), 0, 1)
		d.schedule(k)
	}
	if p := d.snapshot(backlog+2, maxMarks)[s.kind]; p.At != backlog+2 || len(p.Marks) != 1 {
		t.Errorf("the checkpoint is at %d with %d marks", p.At, len(p.Marks))
	}
}

func TestAStallByBackoffsIsReported(t *testing.T) {
	d, s, log := newOfflineDispatcher()
	d.caughtUp = true
	for seq := range uint64(maxRetrying + 1) {
		d.add(s, &read.Message{Seq: seq + 1}, "")
	}
	now := time.Now()
	expect := func(stalled bool, warnings int) {
		t.Helper()
		d.assignReady(now) // There is no worker, so nothing starts.
		a := overview.Answer{Retries: map[string]overview.Retries{}}
		d.dirty = true // There is no checkpoint to report.
		d.reportSubscriptions(&a, time.Now())
		if flows := a.Flows; (len(flows) > 0) != stalled || stalled && flows[0].Held.By != stats.BottleneckBackoff {
			t.Errorf("with %d events in backoff, the flows are %+v", s.retrying, flows)
		}
		if d.warnOfStalls(); strings.Count(log.String(), "starts no new events") != warnings {
			t.Errorf("with %d events in backoff, the log is %q", s.retrying, log)
		}
	}
	for range maxRetrying - 1 {
		failNext(d, s, now)
	}
	expect(false, 0)
	failNext(d, s, now)
	expect(true, 1)
	d.releaseDue(now)
	expect(false, 1)
}
