package cluster_test

import (
	"context"
	"fmt"
	"log"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
)

// One node at a time is the leader. When it leaves, another node takes over with a higher fencing token.
func ExampleLead() {
	ctx := context.Background()
	srv, err := embedded.Start(ctx, embedded.Config{}) // NATS runs in this process, in memory.
	if err != nil {
		log.Fatal(err)
	}
	defer srv.Close()

	type leader struct {
		node  *cluster.Node
		fence uint64
	}
	elected := make(chan leader, 2)
	for _, id := range []string{"billing-1", "billing-2"} {
		node, err := cluster.New(srv.Conn(), cluster.Config{Cluster: "shop", Node: id})
		if err != nil {
			log.Fatal(err)
		}
		defer node.Close()
		cluster.Lead(node, "billing", func(ctx context.Context, term cluster.Term) error {
			elected <- leader{node, term.Fence()}
			<-ctx.Done() // Do the leader's work until ctx is canceled.
			return nil
		})
		if err := node.Join(ctx); err != nil {
			log.Fatal(err)
		}
	}

	first := <-elected
	if err := first.node.Leave(ctx); err != nil {
		log.Fatal(err)
	}
	second := <-elected
	fmt.Println("another node leads:", second.node != first.node)
	fmt.Println("its token is higher:", second.fence > first.fence)
	// Output:
	// another node leads: true
	// its token is higher: true
}

// One task runs for each target. Further nodes that run the same code take over a share of the targets.
func ExampleSpread() {
	ctx := context.Background()
	srv, err := embedded.Start(ctx, embedded.Config{}) // NATS runs in this process, in memory.
	if err != nil {
		log.Fatal(err)
	}
	defer srv.Close()

	node, err := cluster.New(srv.Conn(), cluster.Config{Cluster: "shop", Node: "scraper-1"})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	targets := []string{"db:9100", "web:9100"}
	started := make(chan string, len(targets))
	tasks := cluster.Spread(node, "scrape", func(ctx context.Context, target string, _ cluster.Term) error {
		started <- target
		<-ctx.Done() // Scrape the target until it is removed or moves to another node.
		return nil
	})
	if err := tasks.Set(targets); err != nil {
		log.Fatal(err)
	}
	if err := node.Join(ctx); err != nil {
		log.Fatal(err)
	}

	for range targets {
		fmt.Println(node.ID(), "scrapes", <-started)
	}
	// Unordered output:
	// scraper-1 scrapes db:9100
	// scraper-1 scrapes web:9100
}
