package main

import (
	"context"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/state"
)

// The store has a key for each account, and one for each recent transfer.
const (
	accountPrefix = "account."
	receiptPrefix = "receipt."
)

// receiptTTL must outlast every redelivery of a transfer, including the replay of a dead letter.
const receiptTTL = 31 * 24 * time.Hour

// transfer moves money between two accounts. Its key is From.
type transfer struct {
	From, To string
	Cents    int
}

func (transfer) Kind() string { return "ledger.transfer" }

// account is a balance. A receipt has the same type, because a transaction covers one store.
type account struct {
	Cents  int
	Booked int // number of debits and credits applied to the account
}

func (a account) book(cents int) account { return account{a.Cents + cents, a.Booked + 1} }

// bank holds the message handler.
type bank struct {
	node     *cluster.Node
	accounts *state.Store[account]
}

// join registers the handler and joins the cluster as a worker.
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
	cluster.Handle(node, b.transfer)
	return b, node.Join(ctx)
}

// transfer stores the debit, the credit and a receipt atomically. If the worker crashes or the reply is lost, the message
// is redelivered, and the receipt shows whether it was already booked.
func (b *bank) transfer(ctx context.Context, m *cluster.Msg[transfer]) error {
	from := accountPrefix + m.Body.From
	to := accountPrefix + m.Body.To
	receipt := receiptPrefix + m.ID

	_, err := b.accounts.UpdateMany(ctx, []string{from, to, receipt}, func(values map[string]account) error {
		if _, isBooked := values[receipt]; isBooked {
			return nil
		}

		values[from] = values[from].book(-m.Body.Cents)
		values[to] = values[to].book(m.Body.Cents)
		values[receipt] = account{Cents: m.Body.Cents}
		return nil
	}, state.TTL(receiptTTL, receipt))
	return err
}
