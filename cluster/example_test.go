package cluster_test

import (
	"context"
	"fmt"
	"log"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
)

type Revoke struct{ Session string }

func (Revoke) Kind() string { return "session.revoke" }

// Two nodes form a cluster, and send messages to one node and to all. In production, each process runs one node.
func Example() {
	ctx := context.Background()
	srv, err := embedded.Start(ctx, embedded.Config{}) // NATS runs in this process, in memory.
	if err != nil {
		log.Fatal(err)
	}
	defer srv.Close()

	handled := make(chan string)
	nodes := map[string]*cluster.Node{}
	for _, id := range []string{"web-1", "web-2"} {
		node, err := cluster.New(srv.Conn(), cluster.Config{Cluster: "shop", Node: id})
		if err != nil {
			log.Fatal(err)
		}
		defer node.Close()
		cluster.Handle(node, func(_ context.Context, m *cluster.Msg[Revoke]) error {
			handled <- id + " revokes " + m.Body.Session
			return nil
		})
		if err := node.Join(ctx); err != nil {
			log.Fatal(err)
		}
		nodes[id] = node
	}

	sender := nodes["web-2"]
	fmt.Println("members:", len(sender.Members()))
	if err := sender.Send(ctx, cluster.To("web-1"), Revoke{Session: "s-17"}); err != nil {
		log.Fatal(err)
	}
	if err := sender.Send(ctx, cluster.All(), Revoke{Session: "s-18"}); err != nil {
		log.Fatal(err)
	}
	for range 3 {
		fmt.Println(<-handled)
	}
	// Unordered output:
	// members: 2
	// web-1 revokes s-17
	// web-1 revokes s-18
	// web-2 revokes s-18
}
