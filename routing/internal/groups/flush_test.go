package groups

import (
	"errors"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/pubsub/groupstate"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/routing/internal/dispatch"
)

const flushedTerm = 7

// newFlusher returns a flusher whose only run has finished the only event. The stored checkpoint lacks that result, and
// names a dispatcher that ignores every notice.
func newFlusher(t *testing.T) *flusher {
	t.Helper()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	d, _, _ := newOfflineDispatcher()
	d.Store.NC = natstest.Memory(t).Dial(t)
	js, err := jetstream.New(d.Store.NC)
	must(js, err)
	s := Subscription{Group: "billing", Stream: "ORDERS"}
	d.stored = groupstate.Store{JS: js, Names: wire.Cluster("test")}
	d.subscriptions = map[string]Subscription{s.Kind(): s}

	must(js.CreateStream(t.Context(), jetstream.StreamConfig{
		Name: d.stored.Names.Stream(wire.Keys), Subjects: []string{d.stored.Names.GroupCheckpointSubject(">")},
		Storage: jetstream.MemoryStorage, AllowRollup: true, AllowDirect: true,
	}))
	orders, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "ORDERS", Storage: jetstream.MemoryStorage})
	must(orders, err)
	must(js.Publish(t.Context(), "ORDERS", nil))
	event, err := orders.GetMsg(t.Context(), 1)
	must(event, err)

	must(d.stored.Save(t.Context(), s.reader(), &groupstate.Checkpoint{
		Term: flushedTerm, Node: "dispatcher", Positions: map[string]*groupstate.Position{s.Kind(): {ID: "p", Active: true}},
	}))
	run := groupstate.Run{Kind: s.Kind(), Position: "p", Seq: 1, Time: event.Time.UnixNano(), Done: true}
	return &flusher{Groups: d.Groups, reader: s.reader(), runs: []groupstate.Run{run}}
}

func TestFlushSucceedsOnlyIfTheEventCannotRunAgain(t *testing.T) {
	for name, c := range map[string]struct {
		term, reported uint64
		isReused       bool
		want           error
		wantCovered    bool
	}{
		"the dispatcher has assigned it":   {term: flushedTerm, want: dispatch.ErrNotRecorded},
		"its dispatcher could not claim":   {term: flushedTerm + 1, want: dispatch.ErrNotRecorded},
		"the handover is ignored":          {term: flushedTerm - 1, reported: flushedTerm, wantCovered: true},
		"the takeover has missed it":       {term: flushedTerm - 1, wantCovered: true},
		"its sequence names another event": {term: flushedTerm - 1, isReused: true},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFlusher(t)
			f.runs[0].Term = c.term
			f.runs[0].Reported = c.reported
			if c.isReused {
				f.runs[0].Time--
			}
			run := f.runs[0]

			err := dispatch.ErrNotRecorded
			for i := 0; i <= editChecks && errors.Is(err, dispatch.ErrNotRecorded); i++ {
				err = f.ensureCheckpointed(t.Context())
			}
			if !errors.Is(err, c.want) {
				t.Errorf("ensureCheckpointed() = %v, want %v", err, c.want)
			}

			stored, err := f.stored.Load(t.Context(), f.reader)
			if err != nil {
				t.Fatal(err)
			}
			if got := stored.Covers(run); got != c.wantCovered {
				t.Errorf("Covers() = %v, want %v", got, c.wantCovered)
			}
		})
	}
}
