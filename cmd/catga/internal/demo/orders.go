package demo

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/jobs"
)

// Besides tiles, the demo has a trickle of orders, so that the pages for jobs, lanes and consumer groups show something.
// The ledger does not count them.

const (
	orderInterval = 3 * time.Second
	customers     = 4
)

// Poster is a job that prints a poster for a customer. A large one waits for the signal "approval" first.
type Poster struct{ Order, WidthCM int }

// Kind implements cluster.Message.
func (Poster) Kind() string { return "poster.print" }

// Printed is the event that a poster has been printed.
type Printed struct{ Order int }

// Kind implements cluster.Message.
func (Printed) Kind() string { return "poster.printed" }

// Webhook notifies a customer. Each customer has a lane with a rate limit.
type Webhook struct{ Order int }

// Kind implements cluster.Message.
func (Webhook) Kind() string { return "webhook.deliver" }

func customerOf(order int) string { return fmt.Sprint("customer-", order%customers+1) }

func handleOrders(n *cluster.Node) {
	jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[Poster]) (string, error) { return printPoster(ctx, n, m.Body) })
	cluster.Subscribe(n, "billing", func(context.Context, *cluster.Msg[Printed]) error { return nil })
	cluster.Subscribe(n, "webhooks", func(ctx context.Context, m *cluster.Msg[Printed]) error {
		return n.Send(ctx, cluster.Lane(customerOf(m.Body.Order)), Webhook(m.Body))
	})
	cluster.Handle(n, func(ctx context.Context, _ *cluster.Msg[Webhook]) error { return sleepContext(ctx, orderInterval) },
		cluster.PerLane(func(string) cluster.LaneLimit { return cluster.LaneLimit{Concurrency: 2, Rate: 1, Per: time.Second} }))
}

func printPoster(ctx context.Context, n *cluster.Node, p Poster) (string, error) {
	if p.WidthCM == 0 {
		return "", &cluster.HandlerError{Code: http.StatusUnprocessableEntity, Message: "the poster has no width"}
	}
	work := func(ctx context.Context) (bool, error) { return true, sleepContext(ctx, renderTime) }
	if _, err := jobs.Step(ctx, "lay out", work); err != nil {
		return "", err
	}
	if p.WidthCM > 100 {
		switch approval, err := jobs.AwaitSignal[any](ctx, "approval", time.Hour); {
		case err != nil:
			return "", err
		case approval != true:
			return "declined: the approval was not true", nil
		}
	}
	if _, err := jobs.Step(ctx, "print", work); err != nil {
		return "", err
	}
	return "printed", n.Publish(ctx, Printed{p.Order})
}

// sendOrders starts a job at a constant rate until ctx is done. Of every ten, one needs an approval and one fails.
// The first five start immediately.
func (d *Demo) sendOrders(ctx context.Context) {
	widths := []int{200, 60, 0, 60, 60, 60, 60, 60, 60, 60}
	for order := 0; ; order++ {
		// An order that cannot be stored is only missing from the pages.
		_ = jobs.Start(ctx, d.node, fmt.Sprint("poster-", order+1), cluster.Any(), Poster{order + 1, widths[order%len(widths)]},
			jobs.Label("customer", fmt.Sprint((order+1)%customers+1)))
		if order >= customers && sleepContext(ctx, orderInterval) != nil {
			return
		}
	}
}
