package state_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/state"
)

type account struct{ Cents int }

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

func TestGetReportsAMissingKey(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	ctx := t.Context()
	_, accounts, end := demo(ctx)
	defer end()
	if _, err := accounts.Update(ctx, "ann@example.com", pay(500)); err != nil {
		t.Fatal(err)
	}
	got.Println(accounts.Get(ctx, "ann@example.com"))
	_, err := accounts.Get(ctx, "bob@example.com")
	got.Println(errors.Is(err, state.ErrNotFound))
	got.Want(t,
		"{500} <nil>",
		"true",
	)
}

// If the change function returns an error, the value stays unchanged.
func TestFailedUpdateChangesNothing(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	ctx := t.Context()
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
	got.Println(accounts.Update(ctx, "ann", pay(500)))
	got.Println(accounts.Update(ctx, "ann", withdraw(300)))
	_, err := accounts.Update(ctx, "ann", withdraw(300))
	got.Println(err)
	got.Println(accounts.Get(ctx, "ann"))
	got.Want(t,
		"{500} <nil>",
		"{200} <nil>",
		"there is not enough money",
		"{200} <nil>",
	)
}

func TestDeleteRemovesTheValue(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	ctx := t.Context()
	_, accounts, end := demo(ctx)
	defer end()
	if _, err := accounts.Update(ctx, "ann", pay(500)); err != nil {
		t.Fatal(err)
	}
	got.Println(accounts.Delete(ctx, "ann"))
	_, err := accounts.Get(ctx, "ann")
	got.Println(err)
	got.Want(t,
		"<nil>",
		`state: get "ann" in bucket catga-state_bank_accounts: not found`,
	)
}

func TestAllReturnsEveryValue(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	ctx := t.Context()
	_, accounts, end := demo(ctx)
	defer end()
	for _, name := range []string{"ann", "bob"} {
		if _, err := accounts.Update(ctx, name, pay(500)); err != nil {
			t.Fatal(err)
		}
	}
	got.Println(accounts.All(ctx))
	got.Want(t, "map[ann:{500} bob:{500}] <nil>")
}

func TestWatchYieldsADeletion(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	ctx := t.Context()
	_, accounts, end := demo(ctx)
	defer end()
	if _, err := accounts.Update(ctx, "ann", pay(500)); err != nil {
		t.Fatal(err)
	}
	for c, err := range accounts.Watch(ctx) {
		if err != nil {
			t.Fatal(err)
		}
		if c.Deleted {
			got.Println(c.Key, "has closed the account")
			break
		}
		got.Println(c.Key, "has", c.Value.Cents)
		if err := accounts.Delete(ctx, "ann"); err != nil {
			t.Fatal(err)
		}
	}
	got.Want(t,
		"ann has 500",
		"ann has closed the account",
	)
}

// A tool reads every store without knowing the types of the values.
func TestListNamesTheStores(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	ctx := t.Context()
	node, accounts, stop := demo(ctx)
	defer stop()
	if _, err := accounts.Update(ctx, "ann", pay(500)); err != nil {
		t.Fatal(err)
	}
	names, err := state.List(ctx, node)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		store, err := state.Open[json.RawMessage](ctx, node, name)
		if err != nil {
			t.Fatal(err)
		}
		values, err := store.All(ctx)
		fmt.Fprintf(&got, "%s %s %v\n", name, values, err)
	}
	got.Want(t, `accounts map[ann:{"Cents":500}] <nil>`)
}
