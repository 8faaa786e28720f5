package failover

import (
	"io"
	"maps"
	"testing"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) {
	bench.RunRole()
	m.Run()
}

func TestEveryTargetHasAResult(t *testing.T) {
	natstest.Scenario(t)
	s := &Suite{}
	out := bench.NewPrinter(io.Discard, true)
	if err := s.Run(t.Context(), out, bench.Options{Rounds: 1, Cases: []string{caseFast}}); err != nil {
		t.Fatal(err)
	}
	for i, target := range s.Targets() {
		if r := out.Results()[i]; r.Case != target.Case || r.Samples != 1 || r.Ours <= 0 {
			t.Errorf("%s: %+v", target.Case, r)
		}
	}
}

func TestStallsIncludeTheVictimsStoredMessages(t *testing.T) {
	at := func(seconds int64) time.Time { return time.Unix(seconds, 0) }
	durable, unconfirmed, later := item{queues, "1"}, item{queues, "2"}, item{calls, "3"}
	h := newHistory()
	for _, e := range []event{
		{Step: begun, Item: durable, At: at(9)},
		{Step: stored, Item: durable, At: at(9)},
		{Step: begun, Item: unconfirmed, At: at(9)},
		{Step: exited},
		{Step: begun, Item: later, At: at(11), origin: 1},
		{Step: served, Item: later, At: at(12), origin: 1},
	} {
		h.record(e)
	}
	if h.checkServed(at(20)) == nil {
		t.Error("a stored message is not awaited")
	}
	h.record(event{Step: served, Item: durable, At: at(13), origin: 1})
	h.record(event{Step: served, Item: durable, At: at(19), origin: 2})
	if err := h.checkServed(at(20)); err != nil {
		t.Error(err)
	}
	want := map[string]time.Duration{queues: 3 * time.Second, calls: time.Second}
	if got := h.measureStalls(at(10)); !maps.Equal(got, want) {
		t.Errorf("stalls %v, want %v", got, want)
	}
}
