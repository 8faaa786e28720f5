package cluster_test

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/catga/catga-go/cluster"
)

type digest struct{}

func (digest) Kind() string { return "digest" }

// While both kinds have a backlog, greetings get three of the four slots. Alone, digests may use all of them.
func ExampleWeight() {
	d := newDemo()
	defer d.end()
	heard := make(chan string)
	n := d.join("n1", func(n *cluster.Node) {
		workers := cluster.SharedLimit("workers", 4)
		cluster.Handle(n, func(_ context.Context, m *cluster.Msg[greeting]) error {
			heard <- m.Body.Text
			return nil
		}, workers, cluster.Weight(3))
		cluster.Handle(n, func(context.Context, *cluster.Msg[digest]) error { return nil }, workers)
	})
	for _, m := range []cluster.Message{digest{}, digest{}, greeting{"hello"}} {
		if err := n.Send(d.ctx, cluster.Any(), m); err != nil {
			panic(err)
		}
	}
	fmt.Println(<-heard)
	// Output: hello
}

// The messages of a suspended tenant wait, and the other tenants continue.
func ExampleLaneLimit_paused() {
	d := newDemo()
	defer d.end()
	var isSuspended atomic.Bool // With several nodes, keep this in a cache that all of them follow.
	isSuspended.Store(true)
	heard := make(chan string)
	n := d.join("n1", func(n *cluster.Node) {
		cluster.Handle(n, func(_ context.Context, m *cluster.Msg[greeting]) error {
			heard <- m.Lane
			return nil
		}, cluster.PerLane(func(lane string) cluster.LaneLimit {
			return cluster.LaneLimit{Paused: lane == "org-17" && isSuspended.Load()}
		}))
	})
	for _, lane := range []string{"org-17", "org-18"} {
		if err := n.Send(d.ctx, cluster.Lane(lane), greeting{"hello"}); err != nil {
			panic(err)
		}
	}
	fmt.Println(<-heard)
	isSuspended.Store(false)
	fmt.Println(<-heard)
	// Output:
	// org-18
	// org-17
}
