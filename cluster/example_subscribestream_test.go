package cluster_test

import (
	"context"
	"fmt"
	"log"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
)

// Another project owns the stream ORDERS, and publishes JSON to it.
func ExampleSubscribeStream() {
	ctx := context.Background()
	srv, err := embedded.Start(ctx, embedded.Config{}) // NATS runs in this process, in memory.
	if err != nil {
		log.Fatal(err)
	}
	defer srv.Close()

	js, err := jetstream.New(srv.Conn())
	if err != nil {
		log.Fatal(err)
	}
	orders := jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}, Storage: jetstream.MemoryStorage}
	if _, err := js.CreateStream(ctx, orders); err != nil {
		log.Fatal(err)
	}

	node, err := cluster.New(srv.Conn(), cluster.Config{Cluster: "shop", Node: "shop-1"})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	type payment struct{ Order int }
	handled := make(chan string)
	paid := cluster.Source{Stream: "ORDERS", Subject: "orders.paid"}
	cluster.SubscribeStream(node, "billing", paid, func(_ context.Context, m *cluster.Msg[payment]) error {
		handled <- fmt.Sprint(m.ID, " has paid order ", m.Body.Order)
		return nil
	})
	if err := node.Join(ctx); err != nil {
		log.Fatal(err)
	}

	if _, err := js.Publish(ctx, "orders.paid", []byte(`{"Order": 17}`)); err != nil {
		log.Fatal(err)
	}
	fmt.Println(<-handled)
	// Output: ORDERS/1 has paid order 17
}
