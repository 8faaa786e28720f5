package dashboard

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
)

// state waits until ok returns true for what the page would show.
func (s *shop) state(t *testing.T, i *Inspector, what string, ok func(*State) bool) *State {
	t.Helper()
	var last *State
	defer func() {
		if t.Failed() {
			t.Logf("%+v", last)
		}
	}()
	natstest.Eventually(t, what, func() bool {
		var err error
		if last, err = i.State(t.Context()); err != nil {
			t.Fatal(err)
		}
		last.Complete(time.Hour)
		return ok(last)
	})
	return last
}

func codes(s *State) string {
	var all []string
	for _, f := range s.Findings {
		all = append(all, f.Code)
	}
	return strings.Join(all, " ")
}

func TestStateOfACluster(t *testing.T) {
	s := newShop(t)
	i := Inspect(s.a)
	s.state(t, i, "two nodes, and everything is fine", func(d *State) bool { return d.Totals.Online == 2 && len(d.Findings) == 0 })

	s.send(t, "1", "2", "3", "4", "5", "fail: no user ana@example.com")
	d := s.state(t, i, "4 run on 4 places and 2 wait", func(d *State) bool { return d.Kinds["job"].Running == 4 && d.Kinds["job"].Waiting == 2 })
	if k := d.Kinds["job"]; k.Places != 4 || k.Nodes != 2 || k.WaitingSince.IsZero() || k.Call || k.Status != "ok" {
		t.Errorf("the kind is %+v", k)
	}
	if n := d.Nodes["orders-1"]; n.Running != 2 || n.Service != "orders" || n.State != "online" || n.Started.IsZero() {
		t.Errorf("the node is %+v", n)
	}
	close(s.free)
	d = s.state(t, i, "a dead letter is news, and all else is done", func(d *State) bool {
		return codes(d) == "dead_new" && d.Totals.Running+d.Totals.Waiting == 0 && d.Kinds["job"].PerS > 0
	})
	if k := d.Kinds["job"]; k.Dead != 1 || k.DeadNew != 1 || k.P99MS <= 0 || k.FailedPerS <= 0 {
		t.Errorf("the kind is %+v", k)
	}

	groups, err := i.Groups(t.Context())
	if err != nil || len(groups) != 1 || groups[0].Reason != "no user ana@example.com" {
		t.Fatalf("the groups are %+v (%v)", groups, err)
	}
	letters, err := i.Letters(t.Context(), Selection{Group: groups[0].ID, Limit: 10}, 0)
	if err != nil || len(letters) != 1 || !strings.Contains(letters[0].Body, "fail:") {
		t.Errorf("the letters are %+v (%v)", letters, err)
	}
	if done, err := i.Drop(t.Context(), Selection{Group: groups[0].ID, Limit: 10}); err != nil || done != (Settled{Done: 1}) {
		t.Errorf("dropped %+v (%v)", done, err)
	}
	s.state(t, i, "everything is fine again", func(d *State) bool { return len(d.Findings) == 0 })
}

func TestStateOfALostNode(t *testing.T) {
	s := newShop(t)
	i := Inspect(s.a)
	s.send(t, "1", "2", "3", "4")
	s.state(t, i, "all run", func(d *State) bool { return d.Kinds["job"].Running == 4 })
	s.Kill("orders-2")
	d := s.state(t, i, "orders-2 is lost", func(d *State) bool { return codes(d) == "node_lost" })
	if n := d.Nodes["orders-2"]; n.Reason != "crashed" || n.NoticedMS <= 0 || n.NoticedBy != "orders-1" || n.Ended.IsZero() {
		t.Errorf("the lost node is %+v", n)
	}
	if e := d.Events[0]; e.What != "lost" || e.Node != "orders-2" {
		t.Errorf("the newest event is %+v", e)
	}
	close(s.free)
	s.state(t, i, "its two messages have moved to orders-1", func(d *State) bool { return d.Nodes["orders-2"].Moved["orders-1"] == 2 })
}

// What the last node with a handler had begun waits for the next one.
func TestStateWithoutAHandler(t *testing.T) {
	t.Parallel()
	natstest.Scenario(t)
	s := &shop{Cluster: clustertest.New(t), free: make(chan struct{})}
	s.a = s.Node("gateway-1", nil)
	s.b = s.Node("orders-1", s.register)
	i := Inspect(s.a)
	s.send(t, "1", "2")
	if err := s.a.Send(t.Context(), cluster.To("orders-1"), job{"3"}); err != nil {
		t.Fatal(err)
	}
	s.state(t, i, "all run", func(d *State) bool { return d.Kinds["job"].Running == 3 })
	s.Kill("orders-1")
	d := s.state(t, i, "two messages wait for any node, and one for this one", func(d *State) bool {
		return codes(d) == "node_lost kind_stuck" && d.Kinds["job"].Waiting == 2 && d.Nodes["orders-1"].Mail == 1
	})
	if k := d.Kinds["job"]; k.OldestMS <= 0 || k.OldestMS > 60_000 {
		t.Errorf("the kind is %+v", k)
	}
}

// A node that leaves takes its pause with it.
func TestPausedNodeLeaves(t *testing.T) {
	s := newShop(t)
	i := Inspect(s.a)
	if err := s.a.Send(t.Context(), cluster.To("orders-2"), job{"1"}); err != nil {
		t.Fatal(err)
	}
	s.state(t, i, "orders-2 runs a message", func(d *State) bool { return d.Nodes["orders-2"].Running == 1 })
	if err := s.b.Pause("job"); err != nil {
		t.Fatal(err)
	}
	left := make(chan error, 1)
	go func() { left <- s.b.Leave(t.Context()) }()
	d := s.state(t, i, "orders-2 leaves", func(d *State) bool { return d.Nodes["orders-2"].State == "draining" })
	if k := d.Kinds["job"]; k.Status == "paused" || strings.Contains(codes(d), "kind_paused") {
		t.Errorf("orders-1 handles it, and the findings are %+v", d.Findings)
	}
	close(s.free)
	if err := <-left; err != nil {
		t.Error(err)
	}
}

// If a node dies that had taken messages over, it can no longer tell how many.
func TestMovedMessagesAreRemembered(t *testing.T) {
	ended := time.Date(2026, 12, 17, 7, 36, 30, 0, time.UTC)
	i := Inspect(nil)
	for _, c := range []struct {
		ended time.Time
		took  map[string]int // by node
		want  int
	}{
		{ended, map[string]int{"n1": 5, "n3": 4}, 9},
		{ended, map[string]int{"n1": 5}, 9},
		{ended.Add(time.Minute), map[string]int{"n1": 2}, 2}, // it was lost again
	} {
		var o cluster.Overview
		for node, n := range c.took {
			o.Reports = append(o.Reports, cluster.Report{Node: node, TookOver: map[string]int{"n2": n}})
		}
		n := i.nodeOf(cluster.Member{ID: "n2", State: cluster.Offline, LastSeen: c.ended}, c.ended, o)
		if got := sumCounts(n.Moved); got != c.want {
			t.Errorf("%v tell it: %d messages have moved, want %d", c.took, got, c.want)
		}
		i.last = &State{Nodes: map[string]Node{"n2": n}}
	}
}

// A node that is back is fine, and viewers who come later still learn how it was lost.
func TestEventsKeepTheCrashOfANodeThatIsBack(t *testing.T) {
	s := newShop(t)
	i := Inspect(s.a)
	s.state(t, i, "two nodes", func(d *State) bool { return d.Totals.Online == 2 })
	for crash := 1; crash <= 2; crash++ {
		s.Kill("orders-2")
		s.state(t, i, "orders-2 is lost", func(d *State) bool { return codes(d) == "node_lost" })
		s.Node("orders-2", s.register)
		stories := func(who string, i *Inspector, want int) {
			s.state(t, i, who+" knows why orders-2 has restarted", func(d *State) bool {
				told := 0
				for _, e := range d.Events {
					if e.Node == "orders-2" && strings.HasPrefix(e.Text, "crashed or was disconnected, detected after ") {
						told++
					}
				}
				return len(d.Findings) == 0 && told == want
			})
		}
		stories("a viewer who was there", i, crash)
		stories("a new viewer", Inspect(s.a), 1)
	}
}

// A viewer who goes away while the state is read says nothing about NATS.
func TestViewerWhoGoesAway(t *testing.T) {
	i := Inspect(newShop(t).a)
	if _, err := i.State(t.Context()); err != nil {
		t.Fatal(err)
	}
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	for range 10 {
		i.lastAt = time.Time{} // so that it is read again
		if _, err := i.State(gone); err == nil || !i.last.StaleSince.IsZero() {
			t.Fatalf("a viewer who has gone: %v, and NATS is away since %v", err, i.last.StaleSince)
		}
	}
}

// A node that hangs is no reason to look at NATS.
func TestPauseWhileANodeHangs(t *testing.T) {
	s := newShop(t)
	s.Hang("orders-2")
	if err := Inspect(s.a).Pause(t.Context(), "job", nil); err == nil || !strings.Contains(err.Error(), "orders-2") {
		t.Errorf("the error is %v", err)
	}
}

// The page must never say that all is fine while NATS is away.
func TestStateWithoutNATS(t *testing.T) {
	s := newShop(t)
	i := Inspect(s.a)
	s.state(t, i, "all is fine", func(d *State) bool { return len(d.Findings) == 0 })
	s.Cut()
	d := s.state(t, i, "NATS is away", func(d *State) bool { return len(d.Findings) > 0 })
	if codes(d) != "nats_away" || d.StaleSince.IsZero() || d.Totals.Online != 2 {
		t.Errorf("without NATS: %s, stale since %v, %d nodes online", codes(d), d.StaleSince, d.Totals.Online)
	}
	if _, err := i.Groups(t.Context()); err == nil {
		t.Error("dead letters without NATS")
	}
	if r, err := i.Doctor(t.Context()); err != nil || r.Checks[0].Level != "bad" {
		t.Errorf("the doctor says %+v (%v)", r, err)
	}
}

func TestStateWaitsOutAReconnect(t *testing.T) {
	runScene(t, func(s *scene) {
		i := Inspect(s.handle("shop-1"))
		s.Cut("shop-1")
		synctest.Wait() // A request is lost, and times out, if it is sent before the client has noticed the cut.
		time.AfterFunc(settleTimeout/4, func() { s.Heal("shop-1") })
		d, err := i.State(s.t.Context())
		if err != nil || !d.StaleSince.IsZero() || len(d.Findings) > 0 {
			s.t.Errorf("after a short disconnect, the state is %+v (%v)", d, err)
		}
	})
}

func TestDoctor(t *testing.T) {
	s := newShop(t)
	r, err := Inspect(s.a).Doctor(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range r.Checks {
		if c.Level != "ok" || c.Found == "" {
			t.Errorf("a new cluster: %+v", c)
		}
	}
	if len(r.Checks) < 7 {
		t.Errorf("%d checks", len(r.Checks))
	}
}

func TestDetails(t *testing.T) {
	s := newShop(t)
	i := Inspect(s.a)
	s.send(t, "1", "2", "3")
	close(s.free)
	s.state(t, i, "three are done", func(d *State) bool { return d.Totals.PerS > 0 && d.Totals.Running == 0 })
	n, err := i.Node(t.Context(), "orders-1")
	if err != nil || len(n.Kinds) != 1 || n.Kinds[0].Places != 2 {
		t.Errorf("the node is %+v (%v)", n, err)
	}
	k, err := i.Kind(t.Context(), "job")
	if err != nil || len(k.Nodes) != 2 {
		t.Errorf("the kind is %+v (%v)", k, err)
	}
	h, err := i.History(t.Context(), "")
	if err != nil || len(h.Nodes) != 2 || len(h.Services) != 1 || len(h.Kinds["job"].PerS) != len(h.Nodes["orders-1"]) {
		t.Errorf("the history is %+v (%v)", h, err)
	}
	if _, err := i.Node(t.Context(), "nobody"); err == nil {
		t.Error("a node that is not there has details")
	}
	if _, err := i.Kind(t.Context(), "nothing"); err == nil {
		t.Error("a kind that nobody handles has details")
	}
	o, err := i.Owners(t.Context())
	if err != nil || o.Keys.Slots != keyPartitions {
		t.Errorf("the owners are %+v (%v)", o, err)
	}
	if w, err := i.Owner(t.Context(), "order-17"); err != nil || !strings.HasPrefix(w.Node, "orders-") {
		t.Errorf("the owner is %+v (%v)", w, err)
	}
}
