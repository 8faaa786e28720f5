package integration_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

func kindOf(o cluster.Overview, name string) (k cluster.KindOverview) {
	for _, k := range o.Kinds {
		if k.Kind == name {
			return k
		}
	}
	return k
}

func overview(t *testing.T, n *cluster.Node) cluster.Overview {
	t.Helper()
	o, err := n.Overview(bounded(t))
	if err != nil {
		t.Fatal(err)
	}
	return o
}

// TestOverview: two nodes have two places each for a kind, so of 20 messages 4 run and 16 wait, with a key or
// without. Everybody sees the same, also an observer.
func TestOverview(t *testing.T) {
	w := newWorld(t)
	free := make(chan struct{})
	blocks := func(n *cluster.Node) {
		cluster.Handle(n, func(ctx context.Context, _ *cluster.Msg[note]) error {
			select {
			case <-free:
			case <-ctx.Done():
			}
			return nil
		}, cluster.Concurrency(2))
	}
	a := w.join(t, "a", blocks)
	w.join(t, "b", blocks)
	o := w.observe(t)
	sees(t, o, "a and b", online("a", "b"))
	sees(t, a, "a and b", online("a", "b"))
	begin := time.Now()
	const each = 20
	for i := range each {
		if err := a.Send(bounded(t), cluster.Any(), note{fmt.Sprint(i)}); err != nil {
			t.Fatal(err)
		}
	}
	look := func(what string, ok func(cluster.KindOverview) bool) {
		t.Helper()
		for _, n := range []*cluster.Node{a, o} {
			var last cluster.Overview
			defer func() { t.Logf("%s sees %+v", n.ID(), last.Kinds) }()
			natstest.Eventually(t, what, func() bool { last = overview(t, n); return ok(kindOf(last, "test.note")) })
			if len(last.Silent) > 0 || len(last.Reports) != 2 {
				t.Errorf("%d nodes have answered, want 2; silent: %v", len(last.Reports), last.Silent)
			}
		}
	}
	look("4 messages run and 16 wait", func(k cluster.KindOverview) bool {
		return k.Running == 4 && k.Places == 4 && k.Waiting == each-4 && k.Nodes == 2 && k.Paused == 0 &&
			k.Oldest.After(begin.Add(-time.Minute)) && k.Oldest.Before(time.Now().Add(time.Minute))
	})
	for i := range each {
		if err := a.Send(bounded(t), cluster.Key(fmt.Sprint(i)), note{fmt.Sprint(i)}); err != nil {
			t.Fatal(err)
		}
	}
	look("4 messages with keys run, too, and 32 wait in all", func(k cluster.KindOverview) bool { return k.Running == 8 && k.Waiting == 2*(each-4) })
	close(free)
	look("nothing waits or runs", func(k cluster.KindOverview) bool { return k.Running+k.Waiting == 0 && k.Oldest.IsZero() })

	done := uint64(0)
	for _, r := range overview(t, o).Reports {
		done += r.Kinds[0].Times.Count()
	}
	past := uint64(0)
	history, err := o.History(bounded(t))
	if err != nil || len(history) != 2 {
		t.Fatalf("%d nodes have told their history, want 2 (%v)", len(history), err)
	}
	for _, kinds := range history {
		for _, p := range kinds["test.note"] {
			past += p.Done
		}
	}
	if done != 2*each || past != done {
		t.Errorf("the nodes have done %d messages, and %d by their history: want %d", done, past, 2*each)
	}
}

// TestOverviewOfAKilledNode: the others tell how many of its messages they have run, with keys, too.
func TestOverviewOfAKilledNode(t *testing.T) {
	w := newWorld(t)
	sender := w.join(t, "sender", nil)
	p, q := w.spawn(t, "p", "test.slow"), w.spawn(t, "q", "test.slow")
	sees(t, sender, "p and q", online("p", "q"))
	const tasks = 20
	for i := range tasks {
		var to cluster.Target = cluster.Any()
		if i%2 == 0 {
			to = cluster.Key(fmt.Sprint(i))
		}
		if err := sender.Send(bounded(t), to, slow{Text: fmt.Sprint(i), MS: 4000}); err != nil {
			t.Fatal(err)
		}
	}
	at := map[string]*process{}
	for len(at) < tasks {
		var line said
		one := p
		select {
		case line = <-p.lines:
		case line = <-q.lines:
			one = q
		case <-bounded(t).Done():
			t.Fatalf("%d of %d messages run", len(at), tasks)
		}
		if line.Event == "begun" {
			at[line.Text] = one
		}
	}
	p.Kill()
	moved := 0
	for _, one := range at {
		if one == p {
			moved++
		}
	}
	for left := moved; left > 0; {
		switch line := q.next(t); {
		case line.Event == "ended":
			t.Fatal("q has ended")
		case line.Event == "begun" && at[line.Text] == p:
			left--
		}
	}
	if moved == 0 {
		t.Fatal("the killed node had no work: this shows nothing")
	}
	o := overview(t, sender)
	for _, r := range o.Reports {
		if got := r.TookOver["p"]; r.Node == "q" && got != moved {
			t.Errorf("q tells that it took over %d messages of p, and has run %d", got, moved)
		}
	}
}

// TestPauseOn: any node pauses a kind on others.
func TestPauseOn(t *testing.T) {
	w := newWorld(t)
	heard := make(chan string, 10)
	handles := func(n *cluster.Node) {
		cluster.Handle(n, func(_ context.Context, m *cluster.Msg[note]) error { heard <- m.Body.Text; return nil })
	}
	w.join(t, "a", handles)
	w.join(t, "b", handles)
	o := w.observe(t)
	sees(t, o, "a and b", online("a", "b"))
	if err := o.PauseOn(bounded(t), "test.note"); err != nil {
		t.Fatal(err)
	}
	if k := kindOf(overview(t, o), "test.note"); k.Paused != 2 {
		t.Errorf("%d nodes have paused the kind, want 2", k.Paused)
	}
	if err := o.Send(bounded(t), cluster.Any(), note{"1"}); err != nil {
		t.Fatal(err)
	}
	natstest.Eventually(t, "the message waits", func() bool { return kindOf(overview(t, o), "test.note").Waiting == 1 })
	if err := o.ResumeOn(bounded(t), "test.note", "b"); err != nil {
		t.Fatal(err)
	}
	receive(t, heard, "b handles the message")
	if err := o.PauseOn(bounded(t), "test.note", "c"); err == nil {
		t.Error("a node that is not there was paused")
	}
}
