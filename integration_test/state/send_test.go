package state_test

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/state"
)

type invoice struct{}

func (invoice) Kind() string { return "invoice" }

func TestRelayThatMayNotSendResigns(t *testing.T) {
	natstest.Slow(t)
	const users = `authorization { users: [
		{user: worker, password: pw},
		{user: clerk, password: pw, permissions: {publish: {allow: [">"], deny: ["catga.shop.work.>"]}}}
	] }`
	url := natstest.Start(t, natstest.ConfigText(users)).URL()
	ctx := t.Context()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	newNode := func(user string) *cluster.Node {
		n, err := cluster.New(natstest.Dial(t, url, nats.UserInfo(user, "pw")), cluster.Config{Cluster: "shop", Node: user})
		check(err)
		t.Cleanup(func() { _ = n.Close() })
		return n
	}

	var isHandled atomic.Bool
	worker := newNode("worker")
	cluster.Handle(worker, func(context.Context, *cluster.Msg[invoice]) error {
		isHandled.Store(true)
		return nil
	})
	check(worker.Join(ctx))

	clerk := newNode("clerk")
	check(clerk.Join(ctx))
	orders, err := state.Open[int](ctx, clerk, "orders")
	check(err)
	messages, err := worker.Pack(ctx, cluster.Any(), invoice{})
	check(err)
	_, err = orders.Update(ctx, "first", func(*int) error { return nil }, state.Send(messages...))
	check(err)
	natstest.Eventually(t, "the clerk is the relay", func() bool {
		holder, err := worker.Holder(ctx, wire.OutboxLock("orders"))
		return err == nil && holder.Node == "clerk"
	})

	_, err = state.Open[int](ctx, worker, "orders")
	check(err)
	natstest.Eventually(t, "the worker has relayed the message", isHandled.Load)
}
