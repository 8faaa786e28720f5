package integration_test

import (
	"context"
	"fmt"
	"maps"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// An overview counts keyed messages by kind whether or not a worker runs, and leaves out the finished ones.
func TestKeyedBacklogWithoutWorkers(t *testing.T) {
	w := newWorld(t)
	watcher := w.join(t, "watcher", func(*cluster.Node) {})
	handled := make(chan int, 1)
	worker := w.join(t, "worker", func(n *cluster.Node) {
		cluster.Handle(n, func(_ context.Context, m *cluster.Msg[placed]) error {
			handled <- m.Body.N
			return nil
		})
		cluster.Handle(n, func(context.Context, *cluster.Msg[paid]) error { return nil })
	})
	sees(t, watcher, "worker", online("worker"))
	if err := worker.Pause("order.paid"); err != nil {
		t.Fatal(err)
	}
	send := func(key string, m cluster.Message) {
		if err := watcher.Send(bounded(t), cluster.Key(key), m); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(want map[string]int) {
		t.Helper()
		natstest.Eventually(t, fmt.Sprint("the backlog is ", want), func() bool {
			o, err := watcher.Overview(bounded(t))
			got := map[string]int{}
			for _, k := range o.Kinds {
				if k.Waiting > 0 && !k.Oldest.IsZero() {
					got[k.Kind] = k.Waiting
				}
			}
			return err == nil && maps.Equal(got, want)
		})
	}
	for i := range 20 {
		send(fmt.Sprint("old-", i), paid{})
	}
	send("finished", placed{}) // it stays in the stream, behind the paused messages
	receive(t, handled, "the message")
	expect(map[string]int{"order.paid": 20})
	if err := worker.Leave(bounded(t)); err != nil {
		t.Fatal(err)
	}
	expect(map[string]int{"order.paid": 20})
	for i := range 30 {
		send(fmt.Sprint("new-", i), placed{})
	}
	expect(map[string]int{"order.paid": 20, "order.placed": 30})
}
