package state_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/state"
)

type account struct{ Cents int }

type deposit struct{ Cents int }

func (deposit) Kind() string { return "account.deposit" }

// demo returns a node, its store of accounts, and a function that shuts both down.
func demo(ctx context.Context) (*cluster.Node, *state.Store[account], func()) {
	srv, err := embedded.Start(ctx, embedded.Config{})
	if err != nil {
		panic(err)
	}
	node, err := cluster.New(srv.Conn(), cluster.Config{Cluster: "bank", Node: "n1"})
	if err != nil {
		panic(err)
	}
	accounts, err := state.Open[account](ctx, node, "accounts")
	if err != nil {
		panic(err)
	}
	return node, accounts, func() { _, _ = node.Close(), srv.Close() }
}

// pay returns a change function that adds cents to an account.
func pay(cents int) func(*account) error {
	return func(a *account) error { a.Cents += cents; return nil }
}

func ExampleOpen() {
	ctx := context.Background()
	srv, err := embedded.Start(ctx, embedded.Config{})
	if err != nil {
		panic(err)
	}
	defer srv.Close()
	node, err := cluster.New(srv.Conn(), cluster.Config{Cluster: "bank", Node: "n1"})
	if err != nil {
		panic(err)
	}
	defer node.Close()
	accounts, err := state.Open[account](ctx, node, "accounts")
	if err != nil {
		panic(err)
	}
	ann, err := accounts.Update(ctx, "ann", func(a *account) error {
		a.Cents += 500
		return nil
	})
	fmt.Println(ann, err)
	// Output: {500} <nil>
}

func ExampleStore_Get() {
	ctx := context.Background()
	_, accounts, end := demo(ctx)
	defer end()
	if _, err := accounts.Update(ctx, "ann@example.com", pay(500)); err != nil {
		panic(err)
	}
	fmt.Println(accounts.Get(ctx, "ann@example.com"))
	_, err := accounts.Get(ctx, "bob@example.com")
	fmt.Println(errors.Is(err, state.ErrNotFound))
	// Output:
	// {500} <nil>
	// true
}

// If the change function returns an error, the value stays unchanged.
func ExampleStore_Update() {
	ctx := context.Background()
	_, accounts, end := demo(ctx)
	defer end()
	errNoMoney := errors.New("there is not enough money")
	withdraw := func(cents int) func(*account) error {
		return func(a *account) error {
			if a.Cents < cents {
				return errNoMoney
			}
			a.Cents -= cents
			return nil
		}
	}
	fmt.Println(accounts.Update(ctx, "ann", pay(500)))
	fmt.Println(accounts.Update(ctx, "ann", withdraw(300)))
	_, err := accounts.Update(ctx, "ann", withdraw(300))
	fmt.Println(err)
	fmt.Println(accounts.Get(ctx, "ann"))
	// Output:
	// {500} <nil>
	// {200} <nil>
	// there is not enough money
	// {200} <nil>
}

func ExampleStore_Delete() {
	ctx := context.Background()
	_, accounts, end := demo(ctx)
	defer end()
	if _, err := accounts.Update(ctx, "ann", pay(500)); err != nil {
		panic(err)
	}
	fmt.Println(accounts.Delete(ctx, "ann"))
	_, err := accounts.Get(ctx, "ann")
	fmt.Println(err)
	// Output:
	// <nil>
	// state: get "ann" in bucket catga-state_bank_accounts: not found
}

func ExampleStore_All() {
	ctx := context.Background()
	_, accounts, end := demo(ctx)
	defer end()
	for _, name := range []string{"ann", "bob"} {
		if _, err := accounts.Update(ctx, name, pay(500)); err != nil {
			panic(err)
		}
	}
	fmt.Println(accounts.All(ctx))
	// Output: map[ann:{500} bob:{500}] <nil>
}

func ExampleStore_Watch() {
	ctx := context.Background()
	_, accounts, end := demo(ctx)
	defer end()
	if _, err := accounts.Update(ctx, "ann", pay(500)); err != nil {
		panic(err)
	}
	for c, err := range accounts.Watch(ctx) {
		if err != nil {
			panic(err)
		}
		if c.Deleted {
			fmt.Println(c.Key, "has closed the account")
			break
		}
		fmt.Println(c.Key, "has", c.Value.Cents)
		if err := accounts.Delete(ctx, "ann"); err != nil {
			panic(err)
		}
	}
	// Output:
	// ann has 500
	// ann has closed the account
}

// An account is an actor: its messages are handled sequentially, and each is applied once. The first message fails
// after it has updated the account, and its retry does not add the deposit again.
func ExampleBy() {
	ctx := context.Background()
	node, accounts, end := demo(ctx)
	defer end()
	done := make(chan account)
	cluster.Handle(node, func(ctx context.Context, m *cluster.Msg[deposit]) error {
		a, err := accounts.Update(ctx, m.Key, pay(m.Body.Cents), state.By(m))
		if err != nil {
			return err
		}
		if m.Attempt == 1 && m.Body.Cents == 500 {
			return cluster.RetryAfter(1, errors.New("the printer is out of paper"))
		}
		done <- a
		return nil
	})
	if err := node.Join(ctx); err != nil {
		panic(err)
	}
	for _, cents := range []int{500, 20} {
		if err := node.Send(ctx, cluster.Key("ann"), deposit{cents}); err != nil {
			panic(err)
		}
		fmt.Println(<-done)
	}
	// Output:
	// {500}
	// {520}
}

// A tool reads every store without knowing the types of the values.
func ExampleList() {
	ctx := context.Background()
	node, accounts, stop := demo(ctx)
	defer stop()
	if _, err := accounts.Update(ctx, "ann", pay(500)); err != nil {
		panic(err)
	}
	names, err := state.List(ctx, node)
	if err != nil {
		panic(err)
	}
	for _, name := range names {
		store, err := state.Open[json.RawMessage](ctx, node, name)
		if err != nil {
			panic(err)
		}
		values, err := store.All(ctx)
		fmt.Printf("%s %s %v\n", name, values, err)
	}
	// Output: accounts map[ann:{"Cents":500}] <nil>
}
