package groups

import (
	"strings"
	"testing"

	"github.com/catga/catga-go/internal/natstest"
)

// After a reconnect, the query for a result can overtake its assignment.
func TestAnAssignmentThatWasReportedAsRefusedDoesNotStart(t *testing.T) {
	w := &worker{running: map[runID]*workerRun{}}
	if r := w.awaitResult(query{Term: 1, Fence: 10}); r.Is != statusRefused {
		t.Fatalf("the result of an unknown assignment is %+v", r)
	}
	if run, accepted := w.registerRun(assignment{Term: 1, Seq: 5, Fence: 10}); accepted || run.result.Is != statusRefused {
		t.Errorf("the late assignment: accepted is %v, and the result is %+v", accepted, run.result)
	}
	if _, accepted := w.registerRun(assignment{Term: 1, Seq: 5, Fence: 11}); !accepted {
		t.Error("the next assignment of the event was refused")
	}
}

func TestAnUnreadableEventIsLogged(t *testing.T) {
	d, _, log := newOfflineDispatcher()
	d.Store.NC = natstest.Memory(t).Dial(t) // The stream does not exist.
	for range 2 {
		m := d.loadEvent(t.Context(), Subscription{Group: "billing", Stream: "ORDERS"}, assignment{Seq: 5})
		if m.Entry != nil || m.Missing || strings.Count(log.String(), "cannot read an event") != 1 {
			t.Fatalf("the result is %+v, and the log is %q", m, log)
		}
	}
}

func TestAResultThatDoesNotCountForItsDispatcherIsStillFlushed(t *testing.T) {
	for position, wantReported := range map[string]string{"": "p", overtakenPrefix + "p": overtakenPrefix + "p"} {
		w := &worker{running: map[runID]*workerRun{}}
		run, _ := w.registerRun(assignment{Term: 1, Position: "p", Seq: 5, Fence: 10})
		run.result.Is = statusDone
		w.finishRun(run)
		w.awaitResult(query{Term: 2, Fence: 10, Position: position})

		if got := w.runsToFlush()[0]; got.Term != 1 || got.Position != "p" {
			t.Errorf("after a query for %q, runsToFlush() = %+v, want term 1 and position p", position, got)
		}
		if got := w.recentRuns()[0].Position; got != wantReported {
			t.Errorf("after a query for %q, a report has the position %q, want %q", position, got, wantReported)
		}
	}
}
