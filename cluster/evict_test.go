package cluster_test

import (
	"context"
	"encoding/json"
	"slices"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// markDead writes into the record of a node what a watcher writes if the node does not answer.
func markDead(t *testing.T, m *natstest.Mem, node string) {
	t.Helper()
	js, err := jetstream.New(m.Dial(t))
	if err != nil {
		t.Fatal(err)
	}
	stream, err := js.Stream(t.Context(), "KV_catga_test")
	if err != nil {
		t.Fatal(err)
	}
	subject := "$KV.catga_test.node." + node
	last, err := stream.GetLastMsgForSubject(t.Context(), subject)
	if err != nil {
		t.Fatal(err)
	}
	record := map[string]any{}
	if err := json.Unmarshal(last.Data, &record); err != nil {
		t.Fatal(err)
	}
	if record["inc"] == nil {
		record["inc"] = last.Sequence
	}
	record["state"], record["reason"] = "lost", "hung"
	data, err := json.Marshal(record)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := js.Publish(t.Context(), subject, data, jetstream.WithExpectLastSequencePerSubject(last.Sequence)); err != nil {
		t.Fatal(err)
	}
}

// A living node that the others mark as dead joins again by itself. Its handlers go on, and it
// answers calls and gets messages as before.
func TestNodeThatWasMarkedAsDeadJoinsAgain(t *testing.T) {
	m := natstest.Memory(t)
	n := newNode(t, m, cluster.Config{Node: "n"})
	begun, finish, handled := make(chan struct{}, 10), make(chan struct{}), make(chan string, 10)
	cluster.Handle(n, func(_ context.Context, m *cluster.Msg[greeting]) error {
		begun <- struct{}{}
		<-finish
		handled <- m.Body.Text
		return nil
	})
	pricer(n)
	join(t, n)
	first := n.Self().Incarnation
	events := make(chan cluster.EventKind, 100)
	go func() {
		for e := range n.Watch(t.Context()) {
			events <- e.Kind
		}
		close(events)
	}()
	<-events // The watch has begun.
	if err := n.Send(t.Context(), cluster.To("n"), greeting{"before"}); err != nil {
		t.Fatal(err)
	}
	<-begun
	markDead(t, m, "n")
	if err := n.Wait(t.Context(), func(v cluster.View) bool {
		m, ok := v.Member("n")
		return ok && m.State == cluster.Online && m.Incarnation > first
	}); err != nil {
		t.Fatal(err)
	}
	if m, _ := n.View().Member("n"); m.Previous == nil || m.Previous.Reason != cluster.ReasonHung || m.Previous.State != cluster.Offline {
		t.Errorf("the incarnation before was lost as %+v", m.Previous)
	}
	close(finish)
	if text := <-handled; text != "before" {
		t.Error(text)
	}
	if err := n.Send(t.Context(), cluster.To("n"), greeting{"after"}); err != nil {
		t.Fatal(err)
	}
	for text := range handled { // the first one may run again
		if text == "after" {
			break
		}
	}
	if p, err := cluster.Call(t.Context(), n, cluster.To("n"), getPrice{"pen"}); err != nil || p.Cents != 300 {
		t.Error(p, err)
	}
	natstest.Eventually(t, "it is ready, and nothing is wrong", func() bool { return n.Status().Ready && n.Check(t.Context()) == nil })
	if err := n.Close(); err != nil {
		t.Error(err)
	}
	var seen []cluster.EventKind
	for e := range events {
		seen = append(seen, e)
	}
	if i := slices.Index(seen, cluster.Evicted); i < 0 || !slices.Contains(seen[i:], cluster.Joined) {
		t.Errorf("the events were %v", seen)
	}
}
