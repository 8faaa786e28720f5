package cluster_test

import (
	"errors"
	"maps"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
)

func pinTo(id string, keys []string) map[string]string {
	plan := map[string]string{}
	for _, key := range keys {
		plan[key] = id
	}
	return plan
}

func (s *scrapers) assign(plan map[string]string, nodes ...string) {
	for _, id := range nodes {
		if err := s.tasks[id].Assign(plan); err != nil {
			s.t.Fatal(err)
		}
	}
}

// expectPlan checks that the tasks run as planned, and that Tasks.Owner on the node a agrees.
func (s *scrapers) expectPlan(plan map[string]string) {
	s.t.Helper()
	s.Settle()
	if got := s.RunningTasks("scrape"); !maps.Equal(got, plan) {
		s.t.Fatalf("RunningTasks() = %v, want %v", got, plan)
	}
	for key, want := range plan {
		if got, _ := s.tasks["a"].Owner(key); got.ID != want {
			s.t.Errorf("Owner(%q) = %q, want %q", key, got.ID, want)
		}
	}
}

func TestAssignedTasksAlwaysRunSomewhere(t *testing.T) {
	natstest.Heavy(t)
	clustertest.FakeTime(t, func(t *testing.T) {
		s, keys := newScrapers(t), listTargets(20)
		var isUnready atomic.Bool
		a := s.join(cluster.Config{Node: "a"}, keys)
		s.join(cluster.Config{Node: "b"}, keys)
		s.join(cluster.Config{Node: "c", Ready: func() error {
			if isUnready.Load() {
				return errors.New("the database is down")
			}
			return nil
		}}, keys)

		plan := pinTo("c", keys)
		s.assign(plan, "a", "b")
		s.expect(a, keys, "a", "b", "c") // c still calls Set.

		reused := maps.Clone(plan)
		s.assign(reused, "c")
		clear(reused)
		if err := s.tasks["c"].Assign(map[string]string{"": "a"}); err == nil {
			t.Error("Assign accepts an empty key")
		}
		s.expectPlan(plan)

		isUnready.Store(true)
		s.expect(a, keys, "a", "b")
		isUnready.Store(false)
		s.expectPlan(plan)

		s.set(keys, "b")
		s.expect(a, keys, "a", "b", "c")
		s.assign(plan, "b")
		s.expectPlan(plan)

		s.Kill("c")
		s.expect(a, keys, "a", "b")
		s.assign(nil, "a", "b")
		s.expectPlan(nil)
	})
}

func TestDifferentAssignmentsAreReported(t *testing.T) {
	natstest.Heavy(t)
	clustertest.FakeTime(t, func(t *testing.T) {
		s, keys := newScrapers(t), listTargets(4)
		a := s.join(cluster.Config{Node: "a"}, keys)
		s.join(cluster.Config{Node: "b"}, keys)
		expectReport := func(want bool) {
			t.Helper()
			time.Sleep(40 * time.Second) // Lists may differ for 30 s.
			o, err := a.Overview(t.Context())
			if err != nil || o.Spreads[0].ListsDiffer != want {
				t.Fatalf("Overview() = %+v, %v, want ListsDiffer %v", o.Spreads, err, want)
			}
		}

		s.assign(pinTo("b", keys), "a")
		expectReport(false)
		s.assign(pinTo("a", keys), "b")
		expectReport(true)
		s.assign(pinTo("b", keys), "b")
		expectReport(false)
	})
}
