// Billing keeps an invoice for each order. It learns of orders only from their events, and catches up after an outage.
package main

import (
	"context"
	"errors"
	"net/http"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/examples/shop/internal/service"
	"github.com/catga/catga-go/examples/shop/messages"
	"github.com/catga/catga-go/state"
)

type invoice struct {
	Customer string `json:"customer"`
	Cents    int    `json:"cents"`
	Status   string `json:"status"` // open, paid, refunded or void
}

var errUnchanged = errors.New("the invoice stays as it is")

type billing struct{ invoices *state.Store[invoice] }

func main() { service.Main("", setup) }

func setup(ctx context.Context, node *cluster.Node, _ *http.ServeMux) error {
	invoices, err := state.Open[invoice](ctx, node, "invoices")
	if err != nil {
		return err
	}
	b := billing{invoices}
	// With FromBeginning, the first start of billing also covers the orders that were placed before it.
	cluster.Subscribe(node, "billing", b.open, cluster.FromBeginning())
	cluster.Subscribe(node, "billing", b.settle, cluster.FromBeginning())
	cluster.Subscribe(node, "billing", func(ctx context.Context, m *cluster.Msg[messages.OrderRefunded]) error {
		return b.reverse(ctx, m.Body.ID, "paid", "refunded")
	}, cluster.FromBeginning())
	cluster.Subscribe(node, "billing", func(ctx context.Context, m *cluster.Msg[messages.OrderCanceled]) error {
		return b.reverse(ctx, m.Body.ID, "open", "void")
	}, cluster.FromBeginning())
	return nil
}

// open is idempotent, as every handler must be: a redelivered event finds its invoice.
func (b billing) open(ctx context.Context, m *cluster.Msg[messages.OrderPlaced]) error {
	_, err := b.invoices.Update(ctx, m.Body.ID, func(i *invoice) error {
		if i.Status == "" {
			*i = invoice{m.Body.Customer, m.Body.Cents, "open"}
		}
		return nil
	})
	return err
}

// settle can rely on the invoice, because the ordering key makes the group handle an order's events sequentially.
func (b billing) settle(ctx context.Context, m *cluster.Msg[messages.OrderPaid]) error {
	_, err := b.invoices.Update(ctx, m.Body.ID, func(i *invoice) error {
		if i.Status == "" {
			return cluster.Permanent(errors.New("order " + m.Body.ID + " has no invoice"))
		}
		if i.Status == "open" {
			i.Status = "paid"
			i.Cents += messages.Order(m.Body).ItemCents()
		}
		return nil
	})
	return err
}

// reverse changes only an invoice with the status from, because an order ID that is used again after its job has
// expired must not void a paid invoice. An order that was canceled before it was announced has no invoice.
func (b billing) reverse(ctx context.Context, order, from, to string) error {
	_, err := b.invoices.Update(ctx, order, func(i *invoice) error {
		if i.Status != from {
			return errUnchanged
		}
		i.Status = to
		return nil
	})
	if errors.Is(err, errUnchanged) {
		return nil
	}
	return err
}
