package cases_test

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
)

// task is a message whose handler sleeps, and fails in its first attempts.
type task struct {
	Sleep time.Duration
	Fails int
}

func (task) Kind() string { return "lane.task" }

type taskError struct{}

func (taskError) Error() string { return "the provider is down" }

// laneWorld is a cluster in fake time that records when the handlers of each lane start.
type laneWorld struct {
	*clustertest.Cluster
	t     *testing.T
	nodes map[string]*cluster.Node

	mu            sync.Mutex
	starts        map[string][]time.Time
	running, most map[string]int // by lane, and for all lanes under allLanes
}

const allLanes = "*"

func inLaneWorld(t *testing.T, test func(t *testing.T, w *laneWorld)) {
	clustertest.FakeTime(t, func(t *testing.T) {
		test(t, &laneWorld{
			Cluster: clustertest.New(t), t: t, nodes: map[string]*cluster.Node{},
			starts: map[string][]time.Time{}, running: map[string]int{}, most: map[string]int{},
		})
	})
}

func (w *laneWorld) count(lane string, delta int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, name := range []string{lane, allLanes} {
		w.running[name] += delta
		if w.most[name] = max(w.most[name], w.running[name]); delta > 0 {
			w.starts[name] = append(w.starts[name], time.Now())
		}
	}
}

func (w *laneWorld) handle(ctx context.Context, m *cluster.Msg[task]) error {
	w.count(m.Lane, 1)
	defer w.count(m.Lane, -1)
	select {
	case <-time.After(m.Body.Sleep):
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if m.Attempt <= m.Body.Fails {
		return taskError{}
	}
	return nil
}

// join starts a worker for each of the space-separated IDs, and returns the last one.
func (w *laneWorld) join(ids string, opts ...cluster.HandleOption) (n *cluster.Node) {
	for id := range strings.FieldsSeq(ids) {
		n = w.Node(id, func(n *cluster.Node) { cluster.Handle(n, w.handle, opts...) })
		w.nodes[id] = n
	}
	return n
}

func (w *laneWorld) send(from *cluster.Node, to cluster.Target, n int, m task) {
	w.t.Helper()
	if err := from.SendBatch(w.t.Context(), to, slices.Repeat([]cluster.Message{m}, n)); err != nil {
		w.t.Fatal(err)
	}
}

func (w *laneWorld) startsOf(lane string) []time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.starts[lane])
}

func (w *laneWorld) mostRunning() map[string]int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return maps.Clone(w.most)
}

func (w *laneWorld) overview(from *cluster.Node) cluster.Overview {
	w.t.Helper()
	o, err := from.Overview(w.t.Context())
	if err != nil {
		w.t.Fatal(err)
	}
	return o
}

func (w *laneWorld) flow(from *cluster.Node) cluster.FlowOverview {
	w.t.Helper()
	flows := w.overview(from).Flows
	if len(flows) != 1 {
		w.t.Fatalf("the overview has the flows %+v, want one", flows)
	}
	return flows[0]
}

// wantHandled checks that n different messages have succeeded.
func (w *laneWorld) wantHandled(n int) {
	w.t.Helper()
	ids := map[string]bool{}
	for _, r := range clustertest.Handled[task](w.Cluster) {
		ids[r.ID] = true
	}
	if len(ids) != n {
		natstest.Violationf(w.t, "%d messages were handled, want %d", len(ids), n)
	}
}

func (w *laneWorld) wantLogged(text string) {
	w.t.Helper()
	if !strings.Contains(w.History(), text) {
		w.t.Errorf("no node has logged %q", text)
	}
}

// mostInWindow returns the highest number of ascending times that lie within any period of the given length.
func mostInWindow(times []time.Time, length time.Duration) (most int) {
	first := 0
	for last, at := range times {
		for at.Sub(times[first]) >= length {
			first++
		}
		most = max(most, last-first+1)
	}
	return most
}

func sameLimit(l cluster.LaneLimit) cluster.HandleOption {
	return cluster.PerLane(func(string) cluster.LaneLimit { return l })
}
