package presence_test

import (
	"context"
	"fmt"
	"log"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/presence"
)

// A user connects to one gateway, and another gateway finds out where.
func Example() {
	ctx := context.Background()
	srv, err := embedded.Start(ctx, embedded.Config{}) // NATS runs in this process, in memory.
	if err != nil {
		log.Fatal(err)
	}
	defer srv.Close()

	var copies []*presence.Directory[string]
	for _, id := range []string{"gateway-1", "gateway-2"} {
		node, err := cluster.New(srv.Conn(), cluster.Config{Cluster: "chat", Node: id})
		if err != nil {
			log.Fatal(err)
		}
		defer node.Close()

		copies = append(copies, presence.New[string](node, "users"))
		if err := node.Join(ctx); err != nil {
			log.Fatal(err)
		}
	}

	remove, err := copies[0].Add("ann", "phone")
	if err != nil {
		log.Fatal(err)
	}
	defer remove()

	for e := range copies[1].Watch(ctx, "") {
		if e.Kind == cluster.Joined {
			fmt.Println(e.Key, "is connected to", e.Node, "by", e.Value)
			break
		}
	}
	// Output: ann is connected to gateway-1 by phone
}
