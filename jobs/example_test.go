package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/jobs"
)

type Checkout struct{ Cents int }

func (Checkout) Kind() string { return "order.checkout" }

// The first attempt of a job fails after it has charged a card. The retry reuses the stored result of that step, so the
// card is charged once.
func ExampleStep() {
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
	jobs.Handle(node, func(ctx context.Context, m *cluster.Msg[Checkout]) (string, error) {
		fmt.Println("attempt", m.Attempt)
		receipt, err := jobs.Step(ctx, "charge", func(context.Context) (string, error) {
			fmt.Println("charging", m.Body.Cents, "cents")
			return "receipt for " + m.ID, nil
		})
		if err != nil {
			return "", err
		}
		if m.Attempt == 1 {
			return "", errors.New("the mail server is busy")
		}
		return receipt, nil
	})
	if err := node.Join(ctx); err != nil {
		log.Fatal(err)
	}

	if err := jobs.Start(ctx, node, "order-17", cluster.Any(), Checkout{Cents: 995}); err != nil {
		log.Fatal(err)
	}
	receipt, err := jobs.Result[string](ctx, node, "order-17") // Any node can wait for the result.
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(receipt)
	// Output:
	// attempt 1
	// charging 995 cents
	// attempt 2
	// receipt for order-17
}
