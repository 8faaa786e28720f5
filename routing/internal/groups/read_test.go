package groups

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/events"
	"github.com/catga/catga-go/internal/streams"
	"github.com/catga/catga-go/routing/internal/store"
)

// newOfflineDispatcher returns a dispatcher with one subscription and no connection, and its log.
func newOfflineDispatcher() (*dispatcher, *subscription, *strings.Builder) {
	log, stored := &strings.Builder{}, &store.Store{}
	stored.Log = slog.New(slog.NewTextHandler(log, nil))
	s := &subscription{kind: "billing.from.ORDERS", start: &events.Position{}}
	return &dispatcher{
		Groups: &Groups{Config: Config{Store: stored}},
		queues: queues{subs: []*subscription{s}, keys: map[keyID]*key{}},
	}, s, log
}

func TestALateDeliveryOfAForeignStreamIsQueuedOnce(t *testing.T) {
	d, s, _ := newOfflineDispatcher()
	d.foreign, d.cursor = &foreignSource{acks: map[uint64]string{}}, 9
	m := streams.Message{Seq: 7, Time: time.Unix(7, 0)}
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

func TestASubscriptionThatIsStalledByBackoffsWarns(t *testing.T) {
	d, s, log := newOfflineDispatcher()
	for i, retrying := range []int{maxRetrying - 1, maxRetrying} {
		s.retrying = retrying
		if err := d.handleBounds(events.Bounds{}); err != nil || strings.Count(log.String(), "starts no new events") != i {
			t.Errorf("with %d events in backoff: error %v, log %q", retrying, err, log)
		}
	}
}
