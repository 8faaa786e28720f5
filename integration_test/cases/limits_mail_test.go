package cases_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

type chore struct{ Sleep time.Duration }

func (chore) Kind() string { return "chore" }

func TestLimitsCoverAllTargetsTogether(t *testing.T) {
	inLaneWorld(t, func(t *testing.T, w *laneWorld) {
		n := w.join("a b", cluster.ClusterLimit(2), cluster.RateLimit(10, time.Second))
		targets := []cluster.Target{
			cluster.Any(), cluster.Key("k"), cluster.To("a"), cluster.Any(cluster.Where("zone != mars")), cluster.All(),
		}
		for _, to := range targets {
			w.send(n, to, 5, task{Sleep: 150 * time.Millisecond})
		}
		w.Settle()

		starts := w.startsOf(allLanes)
		if len(starts) != 30 || w.mostRunning()[allLanes] != 2 || mostInWindow(starts, time.Second) > 10 {
			t.Errorf("%d starts, up to %d concurrently and %d in a second; want 30, 2 and at most 10",
				len(starts), w.mostRunning()[allLanes], mostInWindow(starts, time.Second))
		}
	})
}

func TestMailOfAPausedNodeHoldsNoPermit(t *testing.T) {
	inLaneWorld(t, func(t *testing.T, w *laneWorld) {
		n := w.join("a b", cluster.ClusterLimit(1))
		w.send(n, cluster.To("b"), 1, task{Sleep: time.Second})
		time.Sleep(100 * time.Millisecond) // It has the only permit.
		w.send(n, cluster.To("a"), 3, task{})
		time.Sleep(10 * time.Millisecond) // The first of them waits for that permit.
		if err := w.nodes["a"].Pause(task{}.Kind()); err != nil {
			t.Fatal(err)
		}
		w.send(n, cluster.To("b"), 3, task{})
		time.Sleep(2 * time.Second) // The mail of b has time to run.
		if got := len(w.startsOf(allLanes)); got != 4 {
			t.Fatalf("%d handlers have started while a is paused, want the 4 of b", got)
		}

		if err := w.nodes["a"].Resume(task{}.Kind()); err != nil {
			t.Fatal(err)
		}
		w.Settle()
		w.wantHandled(7)
	})
}

func TestThrottledMailLeavesASharedLimitToOtherKinds(t *testing.T) {
	inLaneWorld(t, func(t *testing.T, w *laneWorld) {
		var chores atomic.Int32
		n := w.Node("a", func(n *cluster.Node) {
			pool := cluster.SharedLimit("db", 1)
			cluster.Handle(n, w.handle, pool, cluster.RateLimit(1, time.Minute))
			cluster.Handle(n, func(context.Context, *cluster.Msg[chore]) error {
				chores.Add(1)
				return nil
			}, pool)
		})
		w.send(n, cluster.To("a"), 2, task{})
		time.Sleep(time.Second) // The second one waits for the rate.
		if err := n.Send(t.Context(), cluster.Any(), chore{}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second) // The chore has time to run.
		if chores.Load() != 1 || len(w.startsOf(allLanes)) != 1 {
			t.Errorf("%d chores and %d tasks have run, want one of each", chores.Load(), len(w.startsOf(allLanes)))
		}
	})
}

func TestMailRunsAlthoughSlotsAndPermitsAreBothScarce(t *testing.T) {
	natstest.Heavy(t)
	inLaneWorld(t, func(t *testing.T, w *laneWorld) {
		var chores atomic.Int32
		n := w.Node("a", func(n *cluster.Node) {
			pool := cluster.SharedLimit("db", 1)
			cluster.Handle(n, w.handle, pool, cluster.ClusterLimit(1))
			cluster.Handle(n, func(_ context.Context, m *cluster.Msg[chore]) error {
				time.Sleep(m.Body.Sleep) // The slot is busy.
				chores.Add(1)
				return nil
			}, pool)
		})
		w.join("b", cluster.ClusterLimit(1))
		w.send(n, cluster.To("b"), 60, task{Sleep: 700 * time.Millisecond})
		for range 40 {
			if err := n.Send(t.Context(), cluster.To("a"), chore{Sleep: time.Second}); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Second) // Both backlogs are running.

		if err := n.Send(t.Context(), cluster.To("a"), task{}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(20 * time.Second) // Neither backlog ends in that time.
		for _, s := range n.Stats() {
			if s.Kind == (task{}).Kind() && s.Received != 1 {
				t.Errorf("a has handled %d tasks beside %d chores, want 1", s.Received, chores.Load())
			}
		}
	})
}

func TestLimitedKindRefusesMessagesThatCannotWait(t *testing.T) {
	inLaneWorld(t, func(t *testing.T, w *laneWorld) {
		n := w.join("a b", cluster.ClusterLimit(1))
		request := cluster.Raw{Name: task{}.Kind(), Data: []byte("{}")}
		_, callErr := n.CallRaw(t.Context(), cluster.To("a"), request)
		var gatherErr error
		for _, err := range n.GatherRaw(t.Context(), cluster.All(), request) {
			gatherErr = err
		}
		for name, err := range map[string]error{
			"Call": callErr, "Gather": gatherErr, "AtMostOnce": n.Send(t.Context(), cluster.Any(), task{}, cluster.AtMostOnce()),
		} {
			if !errors.Is(err, cluster.ErrNotDelivered) || !strings.Contains(err.Error(), "send a durable message") {
				t.Errorf("%s returned %v, want a refusal that names the remedy", name, err)
			}
		}
		w.Settle()
		w.wantHandled(0)
	})
}

func TestReplayedEventsCountTowardTheRateOfTheirSubscription(t *testing.T) {
	inLaneWorld(t, func(t *testing.T, w *laneWorld) {
		var isFixed atomic.Bool
		n := w.Node("a", func(n *cluster.Node) {
			cluster.Subscribe(n, "billing", func(ctx context.Context, m *cluster.Msg[task]) error {
				if !isFixed.Load() {
					return cluster.Permanent(taskError{})
				}
				return w.handle(ctx, m)
			}, cluster.RateLimit(2, time.Second))
		})
		w.send(n, cluster.Subscribers(), 6, task{})
		w.Settle()

		isFixed.Store(true)
		if replayed, err := n.DeadLetters().ReplayAll(t.Context(), cluster.DeadFilter{}); replayed != 6 || err != nil {
			t.Fatalf("ReplayAll() = %d, %v; want 6", replayed, err)
		}
		w.Settle()
		if starts := w.startsOf(allLanes); len(starts) != 6 || mostInWindow(starts, time.Second) > 2 {
			t.Errorf("%d starts, and up to %d in a second; want 6 and 2", len(starts), mostInWindow(starts, time.Second))
		}
	})
}
