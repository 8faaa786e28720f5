package main

import (
	"context"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/state"
)

// transfer debits one account and sends a deposit to the other. Its key is From.
type transfer struct {
	From, To string
	Cents    int
}

// deposit is the second half of a transfer. Its key is To.
type deposit struct {
	transfer
	Number uint64 // increases with each transfer from the same account
}

func (transfer) Kind() string { return "ledger.transfer" }
func (deposit) Kind() string  { return "ledger.deposit" }

type account struct {
	Cents  int
	Booked int               // number of transfers and deposits applied to the account
	Last   map[string]uint64 // Number of the latest deposit, by source account
}

// bank holds the message handlers.
type bank struct {
	node     *cluster.Node
	accounts *state.Store[account]
}

// join registers the handlers and joins the cluster as a worker.
func join(ctx context.Context, nc *nats.Conn) (*bank, error) {
	node, err := cluster.New(nc, cluster.Config{Cluster: "ledger"})
	if err != nil {
		return nil, err
	}
	accounts, err := state.Open[account](ctx, node, "accounts")
	if err != nil {
		return nil, err
	}
	b := &bank{node, accounts}
	// A transfer must not become a dead letter after its debit, because state.By treats a replayed message as new.
	forever := cluster.Retry(cluster.RetryPolicy{Retries: cluster.Forever})
	cluster.Handle(node, b.transfer, forever)
	cluster.Handle(node, b.deposit, forever)
	return b, node.Join(ctx)
}

func (b *bank) transfer(ctx context.Context, m *cluster.Msg[transfer]) error {
	_, err := b.accounts.Update(ctx, m.Body.From, func(a *account) error {
		a.Cents -= m.Body.Cents
		a.Booked++
		return nil
	}, state.By(m))
	if err != nil {
		return err
	}
	// If the worker crashes here or after Send, the transfer is redelivered, so the deposit may be sent twice.
	return b.node.Send(ctx, cluster.Key(m.Body.To), deposit{m.Body, m.Seq})
}

// deposit applies each deposit once. An account sends its deposits in the order of their numbers, so a number that is
// not above the latest one from that account identifies a duplicate.
func (b *bank) deposit(ctx context.Context, m *cluster.Msg[deposit]) error {
	d := m.Body
	_, err := b.accounts.Update(ctx, d.To, func(a *account) error {
		if d.Number <= a.Last[d.From] {
			return nil
		}
		if a.Last == nil {
			a.Last = map[string]uint64{}
		}
		a.Cents += d.Cents
		a.Booked++
		a.Last[d.From] = d.Number
		return nil
	})
	return err
}
