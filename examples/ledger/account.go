package main

import (
	"context"
	"errors"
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

// notice tells the owner of an account that money has arrived.
type notice struct{ Cents int }

func (notice) Kind() string { return "ledger.notice" }

// account is a balance. A receipt has the same type, because a transaction covers one store.
type account struct {
	Cents  int
	Booked int // number of debits and credits applied to the account
}

// bank holds the message handlers.
type bank struct {
	node     *cluster.Node
	accounts *state.Store[account]
	notified *state.Store[int] // the number of notices, by account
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
	notified, err := state.Open[int](ctx, node, "notified")
	if err != nil {
		return nil, err
	}
	b := &bank{node, accounts, notified}
	cluster.Handle(node, b.transfer)
	cluster.Handle(node, b.notify)
	return b, node.Join(ctx)
}

// transfer stores the debit, the credit, a receipt and a notice atomically. If the worker crashes or the reply is lost, the
// message is redelivered, and the receipt shows whether it was already booked.
func (b *bank) transfer(ctx context.Context, m *cluster.Msg[transfer]) error {
	from := accountPrefix + m.Body.From
	to := accountPrefix + m.Body.To
	receipt := receiptPrefix + m.ID

	packed, err := b.node.Pack(ctx, cluster.Key(to), notice{m.Body.Cents})
	if err != nil {
		return err
	}

	return b.accounts.Transact(ctx, func(tx *state.Tx[account]) error {
		if _, err := tx.Get(receipt); !errors.Is(err, state.ErrNotFound) {
			return err // It is nil if the transfer is already booked.
		}

		tx.Set(receipt, account{Cents: m.Body.Cents}, state.TTL(receiptTTL))
		tx.Send(packed...)
		return errors.Join(book(tx, from, -m.Body.Cents), book(tx, to, m.Body.Cents))
	})
}

// book adds an amount to an account, which may be new.
func book(tx *state.Tx[account], key string, cents int) error {
	a, err := tx.Get(key)
	if err != nil && !errors.Is(err, state.ErrNotFound) {
		return err
	}

	tx.Set(key, account{Cents: a.Cents + cents, Booked: a.Booked + 1})
	return nil
}

// notify stands for an email. It counts each notice once, even if it is redelivered.
func (b *bank) notify(ctx context.Context, m *cluster.Msg[notice]) error {
	_, err := b.notified.Update(ctx, m.Key, func(count *int) error {
		*count++
		return nil
	}, state.By(m))
	return err
}
