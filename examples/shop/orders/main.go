// Orders is the HTTP API of the shop. Each order is a workflow that waits for its payment, and publishes what happens.
package main

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/examples/shop/internal/service"
	"github.com/catga/catga-go/examples/shop/messages"
	"github.com/catga/catga-go/jobs"
)

const paymentTimeout = 30 * time.Minute

// checkout is the job of one order, and has the order's ID.
type checkout messages.Order

func (checkout) Kind() string { return "orders.checkout" }

type orders struct{ node *cluster.Node }

func main() { service.Main("localhost:8080", setup) }

func setup(_ context.Context, node *cluster.Node, mux *http.ServeMux) error {
	s := orders{node}
	jobs.Handle(node, s.checkOut)
	mux.HandleFunc("PUT /orders/{id}", s.place)
	mux.HandleFunc("POST /orders/{id}/payment", s.pay)
	mux.HandleFunc("GET /orders/{id}", s.show)
	mux.HandleFunc("POST /newsletter", s.sendNewsletter)
	return nil
}

// checkOut cancels an order unless it is paid in time. While it waits, it holds no goroutine and no handler slot.
func (s orders) checkOut(ctx context.Context, m *cluster.Msg[checkout]) (string, error) {
	if err := s.publish(ctx, m.ID, messages.OrderPlaced(m.Body)); err != nil {
		return "", err
	}
	_, err := jobs.AwaitSignal[bool](ctx, "payment", paymentTimeout)
	switch {
	case errors.Is(err, jobs.ErrTimeout):
		return "canceled", s.publish(ctx, m.ID, messages.OrderCanceled(m.Body))
	case err != nil:
		return "", err // This suspends the job.
	}
	return "paid", s.publish(ctx, m.ID, messages.OrderPaid(m.Body))
}

// publish is a step, so that the job does not repeat the event when it resumes.
func (s orders) publish(ctx context.Context, order string, event cluster.Message) error {
	_, err := jobs.Step(ctx, event.Kind(), func(ctx context.Context) (bool, error) {
		return true, s.node.Publish(ctx, event, cluster.OrderingKey(order), cluster.Unique(event.Kind()+" "+order))
	})
	return err
}
