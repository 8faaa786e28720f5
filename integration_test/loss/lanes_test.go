//go:build long

package loss_test

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// task is a message whose handler sleeps, and fails in its first attempts.
type task struct {
	Sleep time.Duration
	Fails int
}

func (task) Kind() string { return "lane.task" }

// handleLanes does what testdata/lanes does. Only two nodes do so, or a released one would seldom dispatch.
func handleLanes(n *cluster.Node, s nodeSpec) {
	if zones[s.ID] != "x" {
		return
	}
	retry := cluster.Retry(cluster.RetryPolicy{Retries: cluster.Forever, Max: time.Second})
	perLane := cluster.PerLane(func(lane string) cluster.LaneLimit {
		if lane == "slow" {
			return cluster.LaneLimit{Rate: 20, Concurrency: 1}
		}
		return cluster.LaneLimit{Concurrency: 8, Weight: len(lane)}
	})
	cluster.Handle(n, func(_ context.Context, m *cluster.Msg[task]) error {
		time.Sleep(m.Body.Sleep) // This stands in for work.
		if m.Attempt <= m.Body.Fails {
			return errFails
		}
		s.record("lanes", m.ID)
		return nil
	}, retry, perLane, cluster.RateLimit(1000, time.Second))
}

// addReleasedLaneWorkers adds a worker with limits and one without, if -release is set. Each process has a new node ID.
func (w *world) addReleasedLaneWorkers() {
	if !*release {
		return
	}
	for i, tags := range [][]string{{"lanes"}, nil} {
		program := w.buildReleased("testdata/lanes", tags...)
		n := &node{id: fmt.Sprint("old", i), released: true, leave: (*natstest.Child).CloseInput}
		n.spawn = func() *natstest.Child {
			cmd := exec.Command(program, w.nats.URL(), fmt.Sprint(n.id, "-", n.life))
			return natstest.SpawnFunc(w.t, cmd, func(id string) { nodeSpec{Journals: w.dir}.record("lanes", id) })
		}
		w.nodes = append(w.nodes, n)
	}
}

// startLanes sends tasks. Each one that was stored must succeed.
func startLanes(ctx context.Context, w *world, active func() bool) (verify func()) {
	n := w.newClient("tenants", 1, (*cluster.Node).Observe)
	var stored []string
	w.clients.Go(func() { stored = sendTasks(ctx, n, active) })
	return func() {
		missing := slices.Clone(stored)
		w.settle(func() bool {
			handled := map[string]bool{}
			for _, id := range w.readJournal("lanes") {
				handled[id] = true
			}
			missing = slices.DeleteFunc(missing, func(id string) bool { return handled[id] })
			return len(missing) == 0
		})
		w.logf("lanes: %d tasks", len(stored))
		if len(missing) > 0 || len(stored) == 0 {
			natstest.Violationf(w.t, "%d of %d tasks were lost: %.200s", len(missing), len(stored), fmt.Sprint(missing))
		}
	}
}

// sendTasks sends a mix of tasks to lanes and to Any, and returns the IDs of those that were stored.
func sendTasks(ctx context.Context, n *cluster.Node, active func() bool) (stored []string) {
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for i := 0; active(); i++ {
		<-tick.C
		id, lane, m := fmt.Sprint(i), fmt.Sprint("org-", i%37), task{Sleep: time.Duration(i%20) * time.Millisecond}
		opts := []cluster.SendOption{cluster.Unique(id)}
		switch i % 20 {
		case 0:
			lane = "slow"
		case 1, 2:
			lane = ""
		case 3:
			m.Fails = 1
		case 4:
			opts = append(opts, cluster.After(time.Second))
		}
		if n.Send(ctx, cluster.Lane(lane), m, opts...) == nil {
			stored = append(stored, id)
		}
	}
	return stored
}
