package cluster_test

import (
	"fmt"

	"github.com/catga/catga-go/cluster"
)

func ExampleNode_TriggerSchedule() {
	d := newDemo()
	defer d.end()
	heard := make(chan string, 1)
	n := d.join("n1", greeter(heard))
	if err := n.Schedule(d.ctx, "new-year", "@yearly", greeting{"happy new year"}); err != nil {
		panic(err)
	}
	fmt.Println(n.TriggerSchedule(d.ctx, "new-year"))
	fmt.Println(<-heard)
	// Output:
	// <nil>
	// n1 hears "happy new year" from n1
}

func ExampleNode_Topics() {
	d := newDemo()
	defer d.end()
	n := d.join("n1", nil)
	fmt.Println(n.Topics(d.ctx))
	for _, room := range []string{"room 42", "lobby", "room 42"} {
		if err := n.Send(d.ctx, cluster.Topic(room), said{"ann", "hello"}); err != nil {
			panic(err)
		}
	}
	fmt.Println(n.Topics(d.ctx))
	// Output:
	// [] <nil>
	// [{lobby 1} {room 42 2}] <nil>
}
