package cluster_test

import (
	"context"
	"fmt"
	"log"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
)

type OrderPaid struct{ Order int }

func (OrderPaid) Kind() string { return "order.paid" }

// Each consumer group receives every event. Usually, each group is a separate service.
func ExampleSubscribe() {
	ctx := context.Background()
	srv, err := embedded.Start(ctx, embedded.Config{}) // NATS runs in this process, in memory.
	if err != nil {
		log.Fatal(err)
	}
	defer srv.Close()

	node, err := cluster.New(srv.Conn(), cluster.Config{Cluster: "shop", Node: "shop-1"})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	handled := make(chan string)
	for _, group := range []string{"billing", "shipping"} {
		cluster.Subscribe(node, group, func(_ context.Context, m *cluster.Msg[OrderPaid]) error {
			handled <- fmt.Sprint(m.Group, " handles order ", m.Body.Order)
			return nil
		})
	}
	if err := node.Join(ctx); err != nil {
		log.Fatal(err)
	}

	if err := node.Publish(ctx, OrderPaid{Order: 17}); err != nil {
		log.Fatal(err)
	}
	fmt.Println(<-handled)
	fmt.Println(<-handled)
	// Unordered output:
	// billing handles order 17
	// shipping handles order 17
}
