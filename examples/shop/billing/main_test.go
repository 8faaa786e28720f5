package main

import (
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/examples/shop/messages"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/state"
)

func TestMain(m *testing.M) { natstest.Main(m) }

// An order ID can be used again once its job has expired, and then has a second outcome.
func TestASettledInvoiceStaysAsItIs(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		node := c.Node("billing-1", func(n *cluster.Node) {
			if err := setup(t.Context(), n, nil); err != nil {
				t.Fatal(err)
			}
		})
		invoices, err := state.Open[invoice](t.Context(), node, "invoices")
		if err != nil {
			t.Fatal(err)
		}
		for status, outcomes := range map[string][2]cluster.Message{
			"paid": {messages.OrderPaid{ID: "paid"}, messages.OrderCanceled{ID: "paid"}},
			"void": {messages.OrderCanceled{ID: "void"}, messages.OrderPaid{ID: "void"}},
		} {
			id := status
			events := []cluster.Message{
				messages.OrderPlaced{ID: id, Customer: "acme", Cents: 350},
				outcomes[0],
				messages.OrderPlaced{ID: id, Customer: "other", Cents: 900},
				outcomes[1],
			}
			if err := node.SendBatch(t.Context(), cluster.Subscribers(), events, cluster.OrderingKey(id)); err != nil {
				t.Fatal(err)
			}
			c.Settle()
			want := invoice{"acme", 350, status}
			if got, err := invoices.Get(t.Context(), id); got != want {
				t.Errorf("the invoice is %+v (%v), want %+v", got, err, want)
			}
		}
		if paid, canceled := clustertest.Handled[messages.OrderPaid](c), clustertest.Handled[messages.OrderCanceled](c); len(paid)+len(canceled) != 4 {
			t.Errorf("%d payments and %d cancellations were handled, want 2 of each", len(paid), len(canceled))
		}
	})
}

func TestInvoiceFollowsTheOrder(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		node := c.Node("billing-1", func(n *cluster.Node) {
			if err := setup(t.Context(), n, nil); err != nil {
				t.Fatal(err)
			}
		})
		invoices, err := state.Open[invoice](t.Context(), node, "invoices")
		if err != nil {
			t.Fatal(err)
		}
		order := messages.Order{ID: "1", Customer: "acme", Cents: 350, Items: []messages.Item{{SKU: "pen", Cents: 120}}}
		for _, step := range []struct {
			event cluster.Message
			want  invoice
		}{
			{messages.OrderCanceled(order), invoice{}},
			{messages.OrderPlaced(order), invoice{"acme", 350, "open"}},
			{messages.OrderPaid(order), invoice{"acme", 470, "paid"}},
			{messages.OrderPaid(order), invoice{"acme", 470, "paid"}},
			{messages.OrderRefunded(order), invoice{"acme", 470, "refunded"}},
			{messages.OrderCanceled(order), invoice{"acme", 470, "refunded"}},
		} {
			if err := node.Publish(t.Context(), step.event, cluster.OrderingKey("1")); err != nil {
				t.Fatal(err)
			}
			c.Settle()
			if got, err := invoices.Get(t.Context(), "1"); got != step.want {
				t.Errorf("after %s, the invoice is %+v (%v), want %+v", step.event.Kind(), got, err, step.want)
			}
		}
	})
}
