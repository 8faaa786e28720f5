package kvregistry_test

import (
	"context"
	"fmt"
	"log"

	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/kvregistry"
)

// Two nodes join a cluster, and an observer lists them.
func Example() {
	ctx := context.Background()
	srv, err := embedded.Start(ctx, embedded.Config{}) // NATS runs in this process, in memory.
	if err != nil {
		log.Fatal(err)
	}
	defer srv.Close()

	for _, id := range []string{"orders-1", "billing-1"} {
		node, err := kvregistry.New(srv.Conn(), kvregistry.Config{Cluster: "shop", Node: id})
		if err != nil {
			log.Fatal(err)
		}
		defer node.Close()
		if err := node.Join(ctx); err != nil {
			log.Fatal(err)
		}
	}

	observer, err := kvregistry.New(srv.Conn(), kvregistry.Config{Cluster: "shop"})
	if err != nil {
		log.Fatal(err)
	}
	defer observer.Close()
	if err := observer.Observe(ctx); err != nil {
		log.Fatal(err)
	}
	for _, m := range observer.View().Members {
		fmt.Println(m.ID, m.State)
	}
	// Output:
	// billing-1 online
	// orders-1 online
}
