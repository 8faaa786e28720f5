package cases_test

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
)

func TestRateLimitCoversAnyLanesAndRetries(t *testing.T) {
	inLaneWorld(t, func(t *testing.T, w *laneWorld) {
		n := w.join("a b", cluster.RateLimit(20, time.Second))
		w.send(n, cluster.Any(), 30, task{})
		w.send(n, cluster.Lane("x"), 20, task{Fails: 1})
		time.Sleep(1025 * time.Millisecond) // The limit is holding messages back, and none starts at this instant.
		if f := w.flow(n); f.HeldBy != cluster.BottleneckKindRate || time.Since(f.HeldSince) < 500*time.Millisecond ||
			f.Lanes != 2 || f.Rate != 20 || f.Waiting != w.overview(n).Kinds[0].Waiting {
			t.Errorf("the flow is %+v", f)
		}
		w.Advance(time.Second)
		w.wantHandled(50)
		starts := w.startsOf(allLanes)
		if most := mostInWindow(starts, time.Second); len(starts) != 70 || most != 20 {
			natstest.Violationf(t, "%d starts, and up to %d in a second, want 70 and 20", len(starts), most)
		}
	})
}

func TestQuietLaneDoesNotWaitForABacklog(t *testing.T) {
	inLaneWorld(t, func(t *testing.T, w *laneWorld) {
		n := w.join("a b", cluster.PerLane(nil), cluster.Concurrency(2))
		const duration = 100 * time.Millisecond
		w.send(n, cluster.Lane("noisy"), 1000, task{Sleep: duration})
		for i := range 5 {
			time.Sleep(333 * time.Millisecond) // The noisy lane occupies every slot.
			sent := time.Now()
			w.send(n, cluster.Lane("quiet"), 1, task{})
			time.Sleep(duration + time.Millisecond) // This is the longest that it may wait.
			if len(w.startsOf("quiet")) != i+1 {
				t.Fatalf("the quiet lane has not started within %v", time.Since(sent))
			}
		}
		if f := w.flow(n); f.HeldBy != cluster.BottleneckSlots || f.Running != 4 || f.Largest[0].Lane != "noisy" {
			t.Errorf("the flow is %+v", f)
		}
	})
}

func TestWeightsDivideSlotsAndRate(t *testing.T) {
	natstest.Heavy(t)
	for name, limit := range map[string]cluster.HandleOption{
		"3 slots": cluster.Concurrency(3), "16 slots": nil, "rate": cluster.RateLimit(100, time.Second),
	} {
		t.Run(name, func(t *testing.T) {
			inLaneWorld(t, func(t *testing.T, w *laneWorld) {
				n := w.join("a", limit, cluster.PerLane(func(lane string) cluster.LaneLimit {
					return cluster.LaneLimit{Weight: len(lane)}
				}))
				if err := n.Pause(task{}.Kind()); err != nil {
					t.Fatal(err)
				}
				w.send(n, cluster.Lane("1"), 100, task{Sleep: 20 * time.Millisecond})
				w.send(n, cluster.Lane("0123456789"), 500, task{Sleep: 20 * time.Millisecond})
				time.Sleep(time.Second) // The dispatcher reads both lanes and their weights.
				if err := n.Resume(task{}.Kind()); err != nil {
					t.Fatal(err)
				}
				for len(w.startsOf(allLanes)) < 440 {
					time.Sleep(10 * time.Millisecond) // Both lanes still have a backlog afterwards.
				}
				light, heavy := len(w.startsOf("1")), len(w.startsOf("0123456789"))
				if share := float64(heavy) / float64(light); share < 9 || share > 11 {
					t.Errorf("the shares are %d:%d, want 1:10", light, heavy)
				}
			})
		})
	}
}

func TestChangedLimitAppliesToQueuedMessages(t *testing.T) {
	inLaneWorld(t, func(t *testing.T, w *laneWorld) {
		var upgraded atomic.Bool
		n := w.join("a", cluster.PerLane(func(string) cluster.LaneLimit {
			if upgraded.Load() {
				return cluster.LaneLimit{Rate: 100}
			}
			return cluster.LaneLimit{Rate: 1, Per: time.Hour, Burst: 3, MaxBacklog: 10}
		}))
		w.send(n, cluster.Lane("x"), 20, task{})
		time.Sleep(time.Second) // Only the burst can run.
		w.wantHandled(3)
		if l := w.flow(n).Largest[0]; l.HeldBy != cluster.BottleneckLaneRate || l.Waiting != 17 || !l.Full || l.Limit.Burst != 3 {
			t.Errorf("the lane is %+v", l)
		}
		if err := n.Send(t.Context(), cluster.Lane("x"), task{}); !errors.Is(err, cluster.ErrFull) {
			t.Errorf("a send to a full lane returns %v", err)
		}
		w.send(n, cluster.Lane("y"), 1, task{})
		upgraded.Store(true)
		time.Sleep(2 * time.Second) // PerLane is called again.
		w.send(n, cluster.Lane("x"), 1, task{})
		w.Settle()
		w.wantHandled(22)
	})
}

func TestFailingPerLaneHoldsOnlyNewLanes(t *testing.T) {
	inLaneWorld(t, func(t *testing.T, w *laneWorld) {
		var fixed atomic.Bool
		release := make(chan struct{})
		n := w.join("a", cluster.PerLane(func(lane string) cluster.LaneLimit {
			switch {
			case fixed.Load():
			case lane == "panics":
				panic("no such tenant")
			case lane == "negative":
				return cluster.LaneLimit{Rate: -1}
			case lane == "hangs":
				<-release
			}
			return cluster.LaneLimit{Rate: 10}
		}))
		for _, lane := range []string{"panics", "negative", "known", "hangs"} {
			w.send(n, cluster.Lane(lane), 10, task{})
			time.Sleep(50 * time.Millisecond) // The function is called for each lane in turn.
		}
		time.Sleep(2 * time.Second) // The known lane drains.
		w.wantHandled(10)
		w.wantLogged("no such tenant")
		if f := w.flow(n); f.HeldBy != cluster.BottleneckPerLane || f.Waiting != 30 {
			t.Errorf("the flow is %+v", f)
		}
		fixed.Store(true)
		close(release)
		w.Settle()
		w.wantHandled(40)
	})
}

func TestAdvanceRefillsTokenBuckets(t *testing.T) {
	inLaneWorld(t, func(t *testing.T, w *laneWorld) {
		n, begin := w.join("a", cluster.RateLimit(1, time.Hour), sameLimit(cluster.LaneLimit{Rate: 1, Per: time.Hour})), time.Now()
		if err := n.Schedule(t.Context(), "s", "@every 2h", task{}, cluster.SendTo(cluster.Lane("x"))); err != nil {
			t.Fatal(err)
		}
		w.Advance(7 * time.Hour)
		if ticks := len(w.startsOf("x")); ticks != 3 || time.Since(begin) > time.Minute {
			t.Errorf("%d ticks took %v, want 3 without a wait", ticks, time.Since(begin))
		}
	})
}

func TestBypassedLimitsAreLogged(t *testing.T) {
	inLaneWorld(t, func(t *testing.T, w *laneWorld) {
		n := w.join("a", cluster.RateLimit(10, time.Second), sameLimit(cluster.LaneLimit{}))
		w.join("b", cluster.RateLimit(20, time.Second), sameLimit(cluster.LaneLimit{}))
		w.send(n, cluster.Lane("x"), 5, task{Sleep: time.Second})
		w.send(n, cluster.Key("k"), 1, task{})
		w.send(n, cluster.To("a"), 1, task{})
		w.Settle()
		w.join("c")
		time.Sleep(time.Second) // The dispatcher notices the node.
		for _, text := range []string{
			"a message bypasses PerLane", "other=c", "has other limits than this node", "has stricter limits",
		} {
			w.wantLogged(text)
		}
		if f := w.flow(n); fmt.Sprint(f.Unlimited) != "[c]" {
			t.Errorf("the nodes without limits are %v", f.Unlimited)
		}
	})
}

func TestOverviewNamesClusterLimitAndFailingKeys(t *testing.T) {
	inLaneWorld(t, func(t *testing.T, w *laneWorld) {
		n := w.join("a", cluster.ClusterLimit(2))
		begin := time.Now()
		if err := n.Send(t.Context(), cluster.Key("stuck"), task{Fails: 99}, cluster.ID("first")); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second) // Two attempts fail.
		w.send(n, cluster.Any(), 5, task{Sleep: time.Minute})
		time.Sleep(100 * time.Millisecond) // Two of them take up the limit.
		w.send(n, cluster.Key("long"), 7, task{Sleep: time.Minute})
		w.send(n, cluster.Key("single"), 1, task{Sleep: time.Minute})
		time.Sleep(100 * time.Millisecond) // The keys wait for it.
		o := w.overview(n)
		if f := o.Flows[0]; f.HeldBy != cluster.BottleneckClusterLimit || f.Waiting != 3 || f.Running != 2 || f.Dispatcher != "" {
			t.Errorf("the flow is %+v", f)
		}
		if len(o.Keys) != 2 || o.Keys[0].Key != "long" || o.Keys[0].Waiting != 7 || o.Keys[0].Attempts != 0 {
			t.Fatalf("the keys are %+v", o.Keys)
		}
		if k := o.Keys[1]; k.Key != "stuck" || k.Attempts != 2 || k.MessageID != "first" || k.LastError != (taskError{}).Error() ||
			k.FailingSince.Sub(begin).Abs() > 500*time.Millisecond || !k.RetryAt.After(time.Now()) {
			t.Errorf("the failing key is %+v", k)
		}
	})
}

func TestOverviewNamesTheLimitOfASubscription(t *testing.T) {
	inLaneWorld(t, func(t *testing.T, w *laneWorld) {
		n := w.Node("a", func(n *cluster.Node) {
			cluster.Subscribe(n, "billing", w.handle, cluster.RateLimit(1, time.Second), cluster.ClusterLimit(5))
		})
		w.send(n, cluster.Subscribers(), 5, task{})
		time.Sleep(1500 * time.Millisecond) // Two events start.
		if f := w.flow(n); f.HeldBy != cluster.BottleneckKindRate || f.Waiting != 3 || f.Dispatcher != "a" {
			t.Errorf("the flow is %+v", f)
		}
		if w.Settle(); w.flow(n).HeldBy != "" || strings.Contains(w.History(), "bypass") {
			t.Errorf("the flow is %+v, or a bypass was logged", w.flow(n))
		}
	})
}

func TestInvalidLanesAndLimitsAreRefused(t *testing.T) {
	inLaneWorld(t, func(t *testing.T, w *laneWorld) {
		n := w.join("a", cluster.PerLane(nil))
		for _, lane := range []string{strings.Repeat("x", 257), "\xff", " x", "a\r\nb"} {
			if err := n.Send(t.Context(), cluster.Lane(lane), task{}); !errors.Is(err, cluster.ErrNotDelivered) {
				t.Errorf("a send to the lane %q returns %v", lane, err)
			}
			if err := n.Schedule(t.Context(), "s", "@daily", task{}, cluster.SendTo(cluster.Lane(lane))); err == nil {
				t.Errorf("a schedule for the lane %q is accepted", lane)
			}
		}
		if err := n.Send(t.Context(), cluster.Lane("x"), task{}, cluster.AtMostOnce()); !errors.Is(err, cluster.ErrNotDelivered) {
			t.Errorf("AtMostOnce to a lane returns %v", err)
		}
		if err := n.Schedule(t.Context(), "s", "@daily", task{}, cluster.SendTo(cluster.All())); !errors.Is(err, cluster.ErrSchedule) {
			t.Errorf("a schedule for all nodes returns %v", err)
		}
		const odd = "a.b * > ü"
		w.send(n, cluster.Lane(odd), 1, task{})
		w.Settle()
		if runs := clustertest.Handled[task](w.Cluster); len(runs) != 1 || runs[0].Lane != odd {
			t.Errorf("the runs are %v", runs)
		}
		w.Node("b", func(n *cluster.Node) {
			defer func() {
				if v := recover(); !strings.Contains(fmt.Sprint(v), "the rate limit of") {
					t.Errorf("a rate without a period panics with %v", v)
				}
			}()
			cluster.Handle(n, w.handle, cluster.RateLimit(1, 0))
		})
	})
}
