package state_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/state"
)

type Account struct{ Cents int }

type Deposit struct{ Cents int }

func (Deposit) Kind() string { return "account.deposit" }

// The deposits to one account are handled in order, and each is applied once, although its handler fails after the
// update and is retried.
func Example() {
	ctx := context.Background()
	srv, err := embedded.Start(ctx, embedded.Config{}) // NATS runs in this process, in memory.
	if err != nil {
		log.Fatal(err)
	}
	defer srv.Close()

	node, err := cluster.New(srv.Conn(), cluster.Config{Cluster: "shop", Node: "bank-1"})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	accounts, err := state.Open[Account](ctx, node, "accounts")
	if err != nil {
		log.Fatal(err)
	}
	balances := make(chan int, 2)
	cluster.Handle(node, func(ctx context.Context, m *cluster.Msg[Deposit]) error {
		account, err := accounts.Update(ctx, m.Key, func(a *Account) error {
			a.Cents += m.Body.Cents
			return nil
		}, state.By(m))
		if err != nil {
			return err
		}
		if m.Attempt == 1 {
			return cluster.RetryAfter(time.Millisecond, errors.New("the mail server is busy"))
		}
		balances <- account.Cents
		return nil
	})
	if err := node.Join(ctx); err != nil {
		log.Fatal(err)
	}

	for _, cents := range []int{500, 20} {
		if err := node.Send(ctx, cluster.Key("account-17"), Deposit{Cents: cents}); err != nil {
			log.Fatal(err)
		}
	}
	fmt.Println(<-balances)
	fmt.Println(<-balances)
	// Output:
	// 500
	// 520
}
