package cluster_test

import (
	"fmt"
	"time"

	"github.com/catga/catga-go/cluster"
)

func ExampleNode_Queued() {
	d := newDemo()
	defer d.end()
	node := d.join("a", handleGreetings)
	for _, id := range []string{"reminder-1", "reminder-2"} {
		_ = node.Send(d.ctx, cluster.Any(), greeting{}, cluster.ID(id), cluster.After(time.Hour))
	}

	for m, err := range node.Queued().Find(d.ctx, cluster.QueuedFilter{Kind: "greeting", Limit: 50}) {
		fmt.Println(m.ID, m.State, err)
	}
	fmt.Println(node.Queued().DropAll(d.ctx, cluster.QueuedFilter{Kind: "greeting"}))
	// Output:
	// reminder-1 delayed <nil>
	// reminder-2 delayed <nil>
	// 2 <nil>
}

// A waiting message is set aside, so that it can be examined and replayed later.
func ExampleQueuedMessages_DeadLetter() {
	d := newDemo()
	defer d.end()
	node := d.join("a", handleGreetings)
	_ = node.Send(d.ctx, cluster.Any(), greeting{}, cluster.ID("suspicious"), cluster.After(time.Hour))

	for m, err := range node.Queued().Find(d.ctx, cluster.QueuedFilter{ID: "suspicious"}) {
		fmt.Println(err, node.Queued().DeadLetter(d.ctx, m.Ref))
	}
	for letter, err := range node.DeadLetters().List(d.ctx, "greeting") {
		if err == nil {
			fmt.Println(letter.ID, "-", letter.Reason)
		}
	}
	// Output:
	// <nil> <nil>
	// suspicious - an operator moved the message to the dead letters
}

func ExampleNode_PauseKind() {
	d := newDemo()
	defer d.end()
	operator := d.join("operator", nil)

	fmt.Println(operator.PauseKind(d.ctx, "greeting"))
	worker := d.join("worker", handleGreetings) // A new node honors the pause too.
	_ = worker.Send(d.ctx, cluster.Any(), greeting{})
	fmt.Println(operator.Queued().Count(d.ctx, cluster.QueuedFilter{Kind: "greeting"}))
	// Output:
	// <nil>
	// 1 <nil>
}

func ExampleNode_ResumeKind() {
	d := newDemo()
	defer d.end()
	node := d.join("a", handleGreetings)
	_ = node.PauseKind(d.ctx, "greeting")

	fmt.Println(node.ResumeKind(d.ctx, "greeting"))
	fmt.Println(node.PausedKinds(d.ctx))
	// Output:
	// <nil>
	// [] <nil>
}

func ExampleNode_PausedKinds() {
	d := newDemo()
	defer d.end()
	node := d.join("a", handleGreetings)
	_ = node.PauseKind(d.ctx, "greeting")

	paused, _ := node.PausedKinds(d.ctx)
	fmt.Println(paused[0].Kind, time.Since(paused[0].Since) < time.Minute, paused[0].Unconfirmed)
	// Output: greeting true []
}
