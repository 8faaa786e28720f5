package cases_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

func TestConcurrencyHoldsWhileDispatchersLeave(t *testing.T) {
	inLaneWorld(t, func(t *testing.T, w *laneWorld) {
		sender := w.Node("sender", nil)
		w.join("a b c", cluster.ClusterLimit(6), cluster.PerLane(func(lane string) cluster.LaneLimit {
			return cluster.LaneLimit{Concurrency: len(lane)}
		}))
		for _, lane := range []string{"1", "22", "4444"} {
			w.send(sender, cluster.Lane(lane), 10*len(lane), task{Sleep: 700 * time.Millisecond})
		}
		for range 2 {
			time.Sleep(time.Second) // Handlers are running on every node.
			if err := w.nodes[w.flow(sender).Dispatcher].Leave(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		w.Settle()
		w.wantHandled(70)
		if most := w.mostRunning(); most["1"] != 1 || most["22"] != 2 || most["4444"] > 4 || most[allLanes] != 6 {
			natstest.Violationf(t, "the most handlers at a time are %v", most)
		}
		if starts := len(w.startsOf(allLanes)); starts != 70 {
			natstest.Violationf(t, "70 messages have run %d times without a crash", starts)
		}
	})
}

func TestRatesHoldAcrossFailures(t *testing.T) {
	natstest.Heavy(t)
	for name, fault := range map[string]func(w *laneWorld, id string){
		"crash":     func(w *laneWorld, id string) { w.Kill(id) },
		"hang":      func(w *laneWorld, id string) { w.Hang(id) },
		"partition": func(w *laneWorld, id string) { w.Cut(id) },
		"outage":    func(w *laneWorld, _ string) { w.Cut() },
	} {
		t.Run(name, func(t *testing.T) {
			inLaneWorld(t, func(t *testing.T, w *laneWorld) {
				sender := w.Node("sender", nil)
				w.join("a b", cluster.RateLimit(20, time.Second), cluster.PerLane(func(lane string) cluster.LaneLimit {
					if lane == "hourly" {
						return cluster.LaneLimit{Rate: 1, Per: time.Hour, Burst: 2}
					}
					return cluster.LaneLimit{}
				}))
				w.send(sender, cluster.Lane("hourly"), 2, task{})
				w.send(sender, cluster.Lane("x"), 240, task{Sleep: 10 * time.Millisecond})
				time.Sleep(time.Second) // The hourly lane is empty, and so is its bucket.
				fault(w, w.flow(sender).Dispatcher)
				time.Sleep(17 * time.Second) // The dispatcher is declared dead after its lease.
				if resumed := len(w.startsOf("x")); name != "outage" && resumed < 40 {
					t.Errorf("only %d messages have started while the dispatcher was gone", resumed)
				}
				w.Heal()
				time.Sleep(2 * time.Second) // All nodes reconnect.
				w.send(sender, cluster.Lane("hourly"), 1, task{})
				time.Sleep(13 * time.Second) // The backlog drains.
				w.wantHandled(242)
				if most := mostInWindow(w.startsOf(allLanes), 10*time.Second); most > 206 {
					natstest.Violationf(t, "%d starts in 10 s at 20 per second", most)
				}
			})
		})
	}
}

func TestSuccessorKnowsTheWholeBacklog(t *testing.T) {
	natstest.Heavy(t)
	inLaneWorld(t, func(t *testing.T, w *laneWorld) {
		sender := w.Node("sender", nil)
		w.join("a b", sameLimit(cluster.LaneLimit{Rate: 1, Per: time.Hour, Burst: 2}))
		for i := range 20 {
			w.send(sender, cluster.Lane(fmt.Sprint("org-", i)), 250, task{})
		}
		time.Sleep(time.Second) // Each lane uses its burst, and the index is stored.
		before := w.flow(sender)
		w.Kill(before.Dispatcher)
		time.Sleep(2 * time.Second) // This is the longest that a failover may take.
		after := w.flow(sender)
		if after.Dispatcher == before.Dispatcher || after.Waiting != 20*248 || after.Lanes != 20 || len(after.Largest) != 10 ||
			after.Largest[0].Oldest.Sub(before.Largest[0].Oldest).Abs() > time.Millisecond {
			t.Errorf("the flow was %+v, and is %+v", before, after)
		}
		if starts := len(w.startsOf(allLanes)); starts != 40 {
			natstest.Violationf(t, "%d messages have started, want two in each lane", starts)
		}
	})
}
