package cases_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/dashboard"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

// pauseUntil pauses the lane "unpaid" until hasPaid is set.
func pauseUntil(hasPaid *atomic.Bool) cluster.HandleOption {
	return cluster.PerLane(func(lane string) cluster.LaneLimit {
		return cluster.LaneLimit{Paused: lane == "unpaid" && !hasPaid.Load()}
	})
}

func TestPausedLaneWaitsWithoutAFinding(t *testing.T) {
	natstest.Heavy(t)
	inLaneWorld(t, func(t *testing.T, w *laneWorld) {
		var hasPaid atomic.Bool
		first := w.join("a", pauseUntil(&hasPaid))
		w.send(first, cluster.Lane("unpaid"), 5, task{})
		w.send(first, cluster.Lane("other"), 2, task{})
		w.Settle()
		n := w.join("b", pauseUntil(&hasPaid))
		if err := first.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(20 * time.Second) // A backlog of this age is reported.
		w.wantHandled(2)
		if f := w.flow(n); f.Paused != 5 || f.Waiting != 0 || f.HeldBy != cluster.BottleneckLanePaused || f.Largest[0].Waiting != 5 {
			t.Errorf("the flow is %+v", f)
		}
		state, err := dashboard.Inspect(n).State(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if state.Complete(0); len(state.Findings) > 0 {
			t.Errorf("the findings are %+v", state.Findings)
		}
		hasPaid.Store(true)
		w.Settle()
		w.wantHandled(7)
	})
}

func TestJobResumesOnlyAfterThePauseOfItsLane(t *testing.T) {
	inLaneWorld(t, func(t *testing.T, w *laneWorld) {
		var hasPaid atomic.Bool
		hasPaid.Store(true)
		n := w.Node("a", func(n *cluster.Node) {
			jobs.Handle(n, func(ctx context.Context, _ *cluster.Msg[task]) (bool, error) {
				return true, jobs.Sleep(ctx, "trial", 3*time.Second)
			}, pauseUntil(&hasPaid))
		})
		if err := jobs.Start(t.Context(), n, "1", cluster.Lane("unpaid"), task{}); err != nil {
			t.Fatal(err)
		}
		w.Settle()
		hasPaid.Store(false)
		time.Sleep(6 * time.Second) // The sleep of the job ends.
		if j, err := jobs.Get(t.Context(), n, "1"); err != nil || j.Reason != "pause" {
			t.Errorf("Get returns %+v, %v", j, err)
		}
		if page, err := jobs.List(t.Context(), n, jobs.Filter{}); err != nil || page.Jobs[0].Reason != "pause" {
			t.Errorf("List returns %+v, %v", page, err)
		}
		hasPaid.Store(true)
		w.Settle()
		if j, err := jobs.Get(t.Context(), n, "1"); err != nil || j.State != jobs.Done {
			t.Errorf("after the pause, Get returns %+v, %v", j, err)
		}
	})
}

func TestPauseThatEndsWithItsLastWorkerIsReported(t *testing.T) {
	natstest.Heavy(t)
	inLaneWorld(t, func(t *testing.T, w *laneWorld) {
		n := w.join("a", pauseUntil(new(atomic.Bool)))
		w.send(n, cluster.Lane("unpaid"), 3, task{})
		w.Settle()
		if err := n.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		w.join("b")
		time.Sleep(70 * time.Second) // Two scans find the lanes unserved.
		w.wantHandled(3)
		w.wantLogged("a paused lane is running, because no node has PerLane")
	})
}
