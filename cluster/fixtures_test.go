package cluster_test

import (
	"context"
	"fmt"
	"slices"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
)

// The messages of the tests.
type (
	greeting struct{ Text string }
	getPrice struct{ SKU string }
	price    struct{ Cents int }
)

func (greeting) Kind() string  { return "greeting" }
func (getPrice) Kind() string  { return "price.get" }
func (getPrice) Returns(price) {}

// demo is a NATS in this process and the nodes of one test.
type demo struct {
	ctx   context.Context
	srv   *embedded.Server
	nodes []*cluster.Node
	close []func() error
}

func newDemo() *demo {
	ctx := context.Background()
	srv, err := embedded.Start(ctx, embedded.Config{})
	if err != nil {
		panic(err)
	}
	return &demo{ctx: ctx, srv: srv, close: []func() error{srv.Close}}
}

// node makes a node that has not joined.
func (d *demo) node(id string) *cluster.Node {
	nc, err := d.srv.Dial(d.ctx) // one connection per node, as in processes of their own
	if err != nil {
		panic(err)
	}
	n, err := cluster.New(nc, cluster.Config{Cluster: "demo", Node: id})
	if err != nil {
		panic(err)
	}
	d.nodes = append(d.nodes, n)
	d.close = append(d.close, n.Close)
	return n
}

// join makes a node that has joined; it handles what register says.
func (d *demo) join(id string, register func(*cluster.Node)) *cluster.Node {
	n := d.node(id)
	if register != nil {
		register(n)
	}
	if err := n.Join(d.ctx); err != nil {
		panic(err)
	}
	return n
}

func (d *demo) end() {
	for _, release := range slices.Backward(d.close) {
		if err := release(); err != nil {
			panic(err)
		}
	}
}

// greeter handles greetings by telling them on a channel.
func greeter(heard chan<- string) func(*cluster.Node) {
	return func(n *cluster.Node) {
		cluster.Handle(n, func(_ context.Context, m *cluster.Msg[greeting]) error {
			heard <- fmt.Sprintf("%s hears %q from %s", n.ID(), m.Body.Text, m.From)
			return nil
		})
	}
}

// pricer answers getPrice.
func pricer(n *cluster.Node) {
	cluster.HandleCall(n, func(_ context.Context, m *cluster.Msg[getPrice]) (price, error) {
		if m.Body.SKU == "" {
			return price{}, &cluster.HandlerError{Code: 400, Message: "no SKU"}
		}
		return price{Cents: 100 * len(m.Body.SKU)}, nil
	})
}

func sees(ctx context.Context, n *cluster.Node, ids ...string) {
	err := n.Wait(ctx, func(v cluster.View) bool {
		for _, id := range ids {
			if _, ok := v.Member(id); !ok {
				return false
			}
		}
		return true
	})
	if err != nil {
		panic(err)
	}
}

type orderPlaced struct{ Order int }

func (orderPlaced) Kind() string { return "order.placed" }

type said struct{ Who, Text string }

func (said) Kind() string { return "chat.said" }

type moved struct{ Where string }

func (moved) Kind() string { return "order.moved" }

// located answers getPrice with the length of its node's id, to tell who it was.
func located(n *cluster.Node) {
	cluster.HandleCall(n, func(context.Context, *cluster.Msg[getPrice]) (price, error) {
		return price{Cents: len(n.ID())}, nil
	})
}

type cursor struct{ X int }

func (cursor) Kind() string { return "cursor.moved" }

type awaitChange struct{}

func (awaitChange) Kind() string   { return "change.await" }
func (awaitChange) Returns(string) {}
