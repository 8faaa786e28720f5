package cluster_test

import (
	"context"
	"fmt"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/jobs"
)

func ExampleNode_JobStats() {
	d := newDemo()
	defer d.end()
	n := d.join("n1", func(n *cluster.Node) {
		jobs.Handle(n, func(context.Context, *cluster.Msg[greeting]) (string, error) { return "hello", nil })
	})
	if err := jobs.Start(d.ctx, n, "greet-ana", cluster.Any(), greeting{"hello"}); err != nil {
		panic(err)
	}
	if _, err := jobs.Result[string](d.ctx, n, "greet-ana"); err != nil {
		panic(err)
	}
	if err := n.Leave(d.ctx); err != nil {
		panic(err)
	}
	for _, s := range n.JobStats() {
		fmt.Println(s.Done, "done,", s.Failed, "failed")
	}
	// Output: 1 done, 0 failed
}
