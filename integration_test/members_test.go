package integration_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

func TestMembersSeeEachOther(t *testing.T) {
	w := newWorld(t)
	early := joined(t, w.nodeOver(t, w.dial(t), cluster.Config{
		Node: "early", Endpoint: "http://10.0.0.1:80", Metadata: map[string]string{"zone": "a"},
	}, func(n *cluster.Node) { handlers["test.echo"](n, func(said) {}) }))
	w.spawn(t, "process", "test.note")
	late := w.join(t, "late", nil)

	// Join has returned, so the node sees the earlier ones without waiting.
	v := late.View()
	if !online("early", "process", "late")(v) || len(v.Members) != 3 || v.Stale {
		t.Fatalf("%+v", v)
	}
	if m, _ := v.Member("process"); !m.Handles("test.note") || m.Handles("test.echo") {
		t.Errorf("%+v", m)
	}
	before, _ := v.Member("early")
	if before.Endpoint != "http://10.0.0.1:80" || before.Metadata["zone"] != "a" || before.State != cluster.Online {
		t.Errorf("%+v", before)
	}
	var events []string
	for ev := range late.Watch(bounded(t)) {
		if ev.Kind == cluster.Synced {
			break
		}
		events = append(events, ev.Kind.String()+" "+ev.Member.ID)
	}
	slices.Sort(events)
	if want := []string{"Joined early", "Joined late", "Joined process"}; !slices.Equal(events, want) {
		t.Errorf("%q, want %q", events, want)
	}
	sees(t, early, "the late one", online("late"))

	// SetMetadata replaces all metadata and keeps the incarnation.
	changes := watch(t, late)
	if err := early.SetMetadata(bounded(t), map[string]string{"rack": "7"}); err != nil {
		t.Fatal(err)
	}
	ev := receive(t, changes, "the change")
	if ev.Kind != cluster.Updated || !maps.Equal(ev.Member.Metadata, map[string]string{"rack": "7"}) || ev.Member.Incarnation != before.Incarnation {
		t.Errorf("%v %+v, incarnation was %d", ev.Kind, ev.Member, before.Incarnation)
	}

	// Views with equal revisions are equal.
	want := late.View()
	sees(t, early, "the same revision", func(v cluster.View) bool { return v.Revision >= want.Revision })
	same := func(a, b cluster.Member) bool {
		return a.ID == b.ID && a.Incarnation == b.Incarnation && a.State == b.State &&
			maps.Equal(a.Metadata, b.Metadata) && slices.Equal(a.Kinds, b.Kinds)
	}
	if got := early.View(); got.Revision == want.Revision && !slices.EqualFunc(got.Members, want.Members, same) {
		t.Errorf("revision %d is %+v for one node and %+v for another", got.Revision, got.Members, want.Members)
	}
}

// soon bounds what takes less than a second on a machine with nothing else to do.
const soon = 10 * time.Second

func TestNodesThatEndAreSeenByAll(t *testing.T) {
	w := newWorld(t)
	watchers := []*cluster.Node{w.join(t, "a", nil), w.join(t, "b", nil)}
	leaves, closes, killed := w.join(t, "leaves", nil), w.join(t, "closes", nil), w.spawn(t, "killed")
	disconnected, disconnect := w.crasher(t, cluster.Config{Node: "disconnected"}, nil)
	var events []<-chan cluster.Event
	for _, n := range watchers {
		sees(t, n, "all", online("a", "b", "leaves", "closes", "killed", "disconnected"))
		events = append(events, watch(t, n))
	}
	for _, c := range []struct {
		id   string
		end  func()
		kind cluster.EventKind
		why  cluster.Reason // empty: any
	}{
		{"leaves", func() {
			if err := leaves.Leave(bounded(t)); err != nil {
				t.Error(err)
			}
		}, cluster.Left, cluster.ReasonLeft},
		{"closes", func() {
			if err := closes.Close(); err != nil {
				t.Error(err)
			}
		}, cluster.Left, ""},
		{"killed", killed.Kill, cluster.Lost, cluster.ReasonCrashed},
		{"disconnected", disconnect, cluster.Lost, cluster.ReasonCrashed},
	} {
		begin := time.Now()
		c.end()
		for _, of := range events {
			ev := ending(t, of, c.id)
			if m := ev.Member; c.kind == cluster.Lost && (m.MarkedBy == "" || m.Marked.Before(m.LastSeen)) {
				t.Errorf("%s was marked as dead by %q at %v, and seen at %v", c.id, m.MarkedBy, m.Marked, m.LastSeen)
			}
			if ev.Kind != c.kind || c.why != "" && ev.Member.Reason != c.why || ev.Member.State != cluster.Offline {
				t.Errorf("%s: %v %+v", c.id, ev.Kind, ev.Member)
			}
		}
		took := time.Since(begin)
		t.Logf("%s: seen by all after %v", c.id, took.Round(time.Millisecond))
		bound := soon
		if c.id == "killed" && *groundName != "memory" { // A nats-server without accounts proves no exit.
			bound += 12 * time.Second
		}
		if took > bound {
			natstest.Latef(t, "%s: seen by all after %v", c.id, took)
		}
	}
	for n, ends := range map[*cluster.Node]bool{leaves: true, closes: true, disconnected: false} {
		receive(t, n.Done(), "the end of "+n.ID())
		if (n.Err() == nil) != ends {
			t.Errorf("%s ended: %v", n.ID(), n.Err())
		}
	}
}

// watch collects a node's events after Synced.
func watch(t *testing.T, n *cluster.Node) <-chan cluster.Event {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	events, synced, ended := make(chan cluster.Event, 10_000), make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		ready := false
		for ev := range n.Watch(ctx) {
			switch {
			case ready:
				events <- ev
			case ev.Kind == cluster.Synced:
				ready = true
				close(synced)
			}
		}
	}()
	t.Cleanup(func() { cancel(); <-ended })
	receive(t, synced, "Synced")
	return events
}

// ending returns the event that ends an incarnation of node id.
func ending(t *testing.T, events <-chan cluster.Event, id string) cluster.Event {
	t.Helper()
	for {
		ev := receive(t, events, "the end of "+id)
		if ev.Member.ID == id && (ev.Kind == cluster.Left || ev.Kind == cluster.Lost) {
			return ev
		}
	}
}

func TestNodeIDIsRefusedWhileItsProcessLives(t *testing.T) {
	w := newWorld(t)
	watcher := w.join(t, "watcher", nil)
	p := w.spawn(t, "same")
	sees(t, watcher, "same", online("same"))
	first, _ := watcher.View().Member("same")

	second := w.node(t, "same", nil)
	if err := second.Join(bounded(t)); !errors.Is(err, cluster.ErrNodeTaken) {
		t.Fatalf("a second live process: %v", err)
	}
	if m, _ := watcher.View().Member("same"); m.Incarnation != first.Incarnation || m.State != cluster.Online {
		t.Fatalf("the first one was touched: %+v", m)
	}

	// After a crash the id is free at once, and the others see both incarnations in order.
	events := watch(t, watcher)
	p.Kill()
	begin := time.Now()
	if err := second.Join(bounded(t)); err != nil {
		t.Fatal(err)
	}
	if took := time.Since(begin); took > soon {
		natstest.Latef(t, "taken over after %v", took)
	}
	if ev := ending(t, events, "same"); ev.Kind != cluster.Lost || ev.Member.Incarnation != first.Incarnation {
		t.Fatalf("%v %+v", ev.Kind, ev.Member)
	}
	for {
		ev := receive(t, events, "Joined")
		if ev.Kind != cluster.Joined || ev.Member.ID != "same" {
			continue
		}
		if got := second.Self().Incarnation; ev.Member.Incarnation != got || got <= first.Incarnation {
			t.Errorf("joined as %d, says %d, was %d", ev.Member.Incarnation, got, first.Incarnation)
		}
		break
	}
}

func TestFirstNodeAfterACrashOfAllSeesNobodyElse(t *testing.T) {
	w := newWorld(t)
	var crashes []func()
	for i := range 4 {
		_, crash := w.crasher(t, cluster.Config{Node: fmt.Sprint("n", i)}, nil)
		crashes = append(crashes, crash)
	}
	for _, crash := range crashes {
		crash()
	}
	begin := time.Now()
	first := w.join(t, "first", nil)
	sees(t, first, "nobody else", func(v cluster.View) bool { return len(v.Members) == 1 && len(v.Offline) == len(crashes) })
	if took := time.Since(begin); took > soon {
		natstest.Latef(t, "after %v", took)
	}
}

func TestSlowWatcherHoldsUpNobody(t *testing.T) {
	w := newWorld(t)
	n := w.join(t, "n", nil)
	other := w.join(t, "other", nil)
	sees(t, n, "the other one", online("other"))
	reads := make(chan struct{})
	synced := make(chan struct{})
	ends := make(chan []string, 1)
	ctx := bounded(t)
	go func() {
		var events []string
		for ev := range n.Watch(ctx) {
			if ev.Kind == cluster.Synced {
				close(synced)
				<-reads
			}
			if ev.Member.ID != "other" {
				continue
			}
			events = append(events, ev.Kind.String()+" "+ev.Member.Metadata["step"])
			if ev.Kind == cluster.Left {
				break
			}
		}
		ends <- events
	}()
	receive(t, synced, "Synced")
	for i := range 50 {
		if err := other.SetMetadata(bounded(t), map[string]string{"step": fmt.Sprint(i)}); err != nil {
			t.Fatal(err)
		}
	}
	if err := other.Leave(bounded(t)); err != nil {
		t.Fatal(err)
	}
	sees(t, n, "that the other one left", offline("other", cluster.ReasonLeft))
	close(reads)
	events := receive(t, ends, "the last event")
	if !strings.HasPrefix(events[0], "Joined") || !strings.HasPrefix(events[len(events)-1], "Left") {
		t.Errorf("%q", events)
	}
}

func TestNATSRestartLosesNobody(t *testing.T) {
	w := newWorldAlone(t)
	register := func(n *cluster.Node) { handlers["test.echo"](n, func(said) {}) }
	a, b := w.join(t, "a", register), w.join(t, "b", register)
	p := w.spawn(t, "process", "test.echo", "test.note")
	for _, n := range []*cluster.Node{a, b} {
		sees(t, n, "all", online("a", "b", "process"))
	}
	incarnations := func(v cluster.View) map[string]uint64 {
		got := map[string]uint64{}
		for _, m := range v.Members {
			got[m.ID] = m.Incarnation
		}
		return got
	}
	before := incarnations(a.View())
	events := watch(t, a)
	w.stop(t)
	w.start(t)
	// Everything works again: members, calls and stored messages.
	for _, n := range []*cluster.Node{a, b} {
		sees(t, n, "a fresh view of all", func(v cluster.View) bool { return !v.Stale && online("a", "b", "process")(v) })
	}
	natstest.Eventually(t, "metadata can be written", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		return b.SetMetadata(ctx, map[string]string{"after": "restart"}) == nil
	})
	sees(t, a, "the metadata of b", func(v cluster.View) bool {
		m, _ := v.Member("b")
		return m.Metadata["after"] == "restart"
	})
	for _, to := range []string{"b", "process"} {
		got, err := cluster.Call(bounded(t), a, cluster.To(to), echo{"again"}, cluster.Idempotent())
		if err != nil || got.Node != to {
			t.Fatalf("call to %s: %+v, %v", to, got, err)
		}
	}
	if err := a.Send(bounded(t), cluster.To("process"), note{"stored"}); err != nil {
		t.Fatal(err)
	}
	for line := p.next(t); line.Text != "stored"; line = p.next(t) {
		if line.Event == "ended" {
			t.Fatal("the process has ended")
		}
	}
	for len(events) > 0 {
		if ev := <-events; ev.Kind == cluster.Lost || ev.Kind == cluster.Left || ev.Kind == cluster.Evicted {
			t.Errorf("%v %+v", ev.Kind, ev.Member)
		}
	}
	if after := incarnations(a.View()); w.keeps && !maps.Equal(before, after) {
		t.Errorf("incarnations were %v and are %v", before, after)
	}
}

func TestDroppedConnectionLosesNobody(t *testing.T) {
	w := newWorld(t)
	watcher := w.join(t, "watcher", nil)
	proxy := natstest.NewProxy(t, firstURL(w.url))
	reconnected := make(chan struct{}, 100)
	nc, err := cluster.Dial(bounded(t), proxy.URL(), nats.DontRandomize(), nats.IgnoreDiscoveredServers(),
		nats.ReconnectHandler(func(*nats.Conn) { reconnected <- struct{}{} }))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	n := joined(t, w.nodeOver(t, nc, cluster.Config{Node: "dropped"}, func(n *cluster.Node) { handlers["test.echo"](n, func(said) {}) }))
	_, crash := w.crasher(t, cluster.Config{Node: "crashes"}, nil)
	sees(t, watcher, "all", online("dropped", "crashes"))
	incarnation := n.Self().Incarnation
	events := watch(t, watcher)
	for range 5 {
		proxy.Drop()
		receive(t, reconnected, "reconnect")
		if got, err := cluster.Call(bounded(t), watcher, cluster.To("dropped"), echo{"?"}, cluster.Idempotent()); err != nil || got.Node != "dropped" {
			t.Fatal(got, err)
		}
	}
	// If the node were taken for dead, this would be seen before a later crash.
	crash()
	if ev := ending(t, events, "crashes"); ev.Kind != cluster.Lost {
		t.Errorf("%v %+v", ev.Kind, ev.Member)
	}
	if m, ok := watcher.View().Member("dropped"); !ok || m.State != cluster.Online || m.Incarnation != incarnation {
		t.Errorf("%+v, was incarnation %d", m, incarnation)
	}
}

func firstURL(urls string) string {
	first, _, _ := strings.Cut(urls, ",")
	return first
}
