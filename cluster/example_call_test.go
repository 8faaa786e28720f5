package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
)

type Quote struct{ Cents int }

type GetQuote struct{ SKU string }

func (GetQuote) Kind() string { return "quote.get" }

// Returns declares the type of the reply.
func (GetQuote) Returns(Quote) {}

// A call returns a typed reply, or the error that the handler has chosen.
func ExampleCall() {
	ctx := context.Background()
	srv, err := embedded.Start(ctx, embedded.Config{}) // NATS runs in this process, in memory.
	if err != nil {
		log.Fatal(err)
	}
	defer srv.Close()

	node, err := cluster.New(srv.Conn(), cluster.Config{Cluster: "shop", Node: "prices-1"})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	cluster.HandleCall(node, func(_ context.Context, m *cluster.Msg[GetQuote]) (Quote, error) {
		if m.Body.SKU != "pen" {
			return Quote{}, &cluster.HandlerError{Code: 404, Message: "no such article"}
		}
		return Quote{Cents: 120}, nil
	})
	if err := node.Join(ctx); err != nil {
		log.Fatal(err)
	}

	quote, err := cluster.Call(ctx, node, cluster.Any(), GetQuote{SKU: "pen"})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(quote.Cents, "cents")

	_, err = cluster.Call(ctx, node, cluster.Any(), GetQuote{SKU: "ink"})
	if failed, ok := errors.AsType[*cluster.HandlerError](err); ok {
		fmt.Println(failed.Code, failed.Message)
	}
	// Output:
	// 120 cents
	// 404 no such article
}
