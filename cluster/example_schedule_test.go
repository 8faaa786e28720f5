package cluster_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/catga/catga-go/cluster"
)

// Every node declares the schedule when it starts. Each time, one of them gets the message.
func ExampleNode_Schedule() {
	d := newDemo()
	defer d.end()
	heard := make(chan string, 10)
	for _, id := range []string{"n1", "n2"} {
		n := d.join(id, func(n *cluster.Node) {
			cluster.Handle(n, func(_ context.Context, m *cluster.Msg[greeting]) error {
				heard <- m.Body.Text
				return nil
			})
		})
		if err := n.Schedule(d.ctx, "waker", "@every 1s", greeting{"good morning"}); err != nil {
			panic(err)
		}
	}
	fmt.Println(<-heard)
	// Output: good morning
}

// At three o'clock in Berlin, in summer and in winter.
func ExampleIn() {
	d := newDemo()
	defer d.end()
	n := d.join("n1", greeter(make(chan string)))
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		panic(err)
	}
	err = n.Schedule(d.ctx, "nightly", "0 3 * * *", greeting{"good night"}, cluster.In(berlin))
	fmt.Println(err)
	// Output: <nil>
}

// If a poll takes longer than a minute, the times in between are left out.
func ExampleSkipIfBusy() {
	d := newDemo()
	defer d.end()
	n := d.join("n1", greeter(make(chan string)))
	err := n.Schedule(d.ctx, "poll", "@every 1m", greeting{"any news?"}, cluster.SkipIfBusy())
	fmt.Println(err)
	// Output: <nil>
}

func ExampleNode_Schedules() {
	d := newDemo()
	defer d.end()
	n := d.join("n1", greeter(make(chan string)))
	if err := n.Schedule(d.ctx, "nightly", "@daily", greeting{"good night"}); err != nil {
		panic(err)
	}
	all, err := n.Schedules(d.ctx)
	for _, s := range all {
		fmt.Println(s.Name, s.Spec, s.Message.Name)
	}
	fmt.Println(err)
	// Output:
	// nightly @daily greeting
	// <nil>
}

func ExampleNode_Unschedule() {
	d := newDemo()
	defer d.end()
	n := d.join("n1", greeter(make(chan string)))
	if err := n.Schedule(d.ctx, "nightly", "@daily", greeting{"good night"}); err != nil {
		panic(err)
	}
	fmt.Println(n.Unschedule(d.ctx, "nightly"))
	fmt.Println(n.Unschedule(d.ctx, "nightly"))
	// Output:
	// <nil>
	// cluster: unschedule: no such schedule
}

// A partner takes one request at a time, from whichever node.
func ExampleClusterLimit() {
	d := newDemo()
	defer d.end()
	var running atomic.Int32
	alone := make(chan bool, 4)
	for _, id := range []string{"n1", "n2"} {
		d.join(id, func(n *cluster.Node) {
			cluster.Handle(n, func(context.Context, *cluster.Msg[greeting]) error {
				alone <- running.Add(1) == 1
				running.Add(-1)
				return nil
			}, cluster.ClusterLimit(1))
		})
	}
	for range cap(alone) {
		if err := d.nodes[0].Send(d.ctx, cluster.Any(), greeting{"hello"}); err != nil {
			panic(err)
		}
	}
	fmt.Println(<-alone, <-alone, <-alone, <-alone)
	// Output: true true true true
}

// The first tick does not wait for midnight.
func ExampleRunOnStart() {
	d := newDemo()
	defer d.end()
	heard := make(chan string, 10)
	n := d.join("n1", func(n *cluster.Node) {
		cluster.Handle(n, func(_ context.Context, m *cluster.Msg[greeting]) error {
			heard <- m.Body.Text
			return nil
		})
	})
	if err := n.Schedule(d.ctx, "refresh", "@daily", greeting{"hello"}, cluster.RunOnStart()); err != nil {
		panic(err)
	}
	fmt.Println(<-heard)
	// Output: hello
}
