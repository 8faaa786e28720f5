package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
)

type SendInvoice struct{ Order int }

func (SendInvoice) Kind() string { return "invoice.send" }

// A worker takes a message from the work queue. The handler fails twice, and is retried with exponential backoff.
func ExampleHandle() {
	ctx := context.Background()
	srv, err := embedded.Start(ctx, embedded.Config{}) // NATS runs in this process, in memory.
	if err != nil {
		log.Fatal(err)
	}
	defer srv.Close()

	node, err := cluster.New(srv.Conn(), cluster.Config{Cluster: "shop", Node: "worker-1"})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	done := make(chan struct{})
	cluster.Handle(node, func(_ context.Context, m *cluster.Msg[SendInvoice]) error {
		fmt.Println("order", m.Body.Order, "attempt", m.Attempt)
		if m.Attempt < 3 {
			return errors.New("the mail server is busy")
		}
		done <- struct{}{}
		return nil
	}, cluster.Retry(cluster.RetryPolicy{Retries: 5, Min: 10 * time.Millisecond}))
	if err := node.Join(ctx); err != nil {
		log.Fatal(err)
	}

	// Unique deduplicates the send if it is repeated within two minutes.
	if err := node.Send(ctx, cluster.Any(), SendInvoice{Order: 17}, cluster.Unique("invoice-17")); err != nil {
		log.Fatal(err)
	}
	<-done
	// Output:
	// order 17 attempt 1
	// order 17 attempt 2
	// order 17 attempt 3
}
