package cluster_test

import (
	"context"
	"fmt"
	"log"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
)

type WriteReport struct{ Name string }

func (WriteReport) Kind() string { return "report.write" }

// Every node declares the same schedule when it starts, and one of them handles each tick.
func ExampleNode_Schedule() {
	ctx := context.Background()
	srv, err := embedded.Start(ctx, embedded.Config{}) // NATS runs in this process, in memory.
	if err != nil {
		log.Fatal(err)
	}
	defer srv.Close()

	node, err := cluster.New(srv.Conn(), cluster.Config{Cluster: "shop", Node: "reports-1"})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	written := make(chan string, 1)
	cluster.Handle(node, func(_ context.Context, m *cluster.Msg[WriteReport]) error {
		written <- m.Body.Name
		return nil
	})
	if err := node.Join(ctx); err != nil {
		log.Fatal(err)
	}

	// The schedule fires at 03:30 UTC. RunOnStart adds a tick now.
	if err := node.Schedule(ctx, "nightly", "30 3 * * *", WriteReport{Name: "sales"}, cluster.RunOnStart()); err != nil {
		log.Fatal(err)
	}
	fmt.Println("wrote the report on", <-written)
	// Output: wrote the report on sales
}
