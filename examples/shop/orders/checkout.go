package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/examples/shop/messages"
	"github.com/catga/catga-go/jobs"
)

// paymentTimeout starts again with each item.
const paymentTimeout = 30 * time.Minute

// checkout is the job of one order, and has the order's ID.
type checkout messages.Order

func (checkout) Kind() string { return "orders.checkout" }

// checkOut is a saga. If it fails or is canceled, the undos that it has reached run in reverse order. Each undo is
// registered before its step, because a step that was interrupted may have had its effect.
func (s orders) checkOut(ctx context.Context, m *cluster.Msg[checkout]) (string, error) {
	order := messages.Order(m.Body)
	// The partners deduplicate by this reference. The order ID would not do, since it can be reused once the job expires.
	ref, err := jobs.Step(ctx, "reference", func(context.Context) (string, error) { return order.ID + "/" + rand.Text(), nil })
	if err != nil {
		return "", err
	}

	jobs.Undo(ctx, "announce cancellation", func(ctx context.Context) error {
		return s.publish(ctx, m.ID, messages.OrderCanceled(m.Body))
	})
	if err := s.announce(ctx, m.ID, messages.OrderPlaced(order)); err != nil {
		return "", err
	}

	jobs.Undo(ctx, "release stock", func(ctx context.Context) error { return s.partners.Release(ctx, ref) })
	if order.Items, err = s.fillCart(ctx, ref); err != nil {
		return "", err
	}

	jobs.Undo(ctx, "refund", func(ctx context.Context) error {
		if charged, err := s.partners.Refund(ctx, ref); err != nil || !charged {
			return err
		}
		return s.publish(ctx, m.ID, messages.OrderRefunded(order))
	})
	_, err = jobs.TryStep(ctx, "charge", cluster.RetryPolicy{Retries: 4}, func(ctx context.Context) (bool, error) {
		return true, s.partners.Charge(ctx, ref, order.Customer, order.Cents+order.ItemCents())
	})
	if err != nil {
		return "", err
	}
	if err := s.announce(ctx, m.ID, messages.OrderPaid(order)); err != nil {
		return "", err
	}

	// The last step needs an undo too, because an operator can cancel the job until it is done.
	jobs.Undo(ctx, "recall parcel", func(ctx context.Context) error { return s.partners.Recall(ctx, ref) })
	return jobs.Step(ctx, "ship", func(ctx context.Context) (string, error) {
		return "shipped", s.partners.Ship(ctx, ref, order.Customer)
	})
}

// fillCart reserves items until the customer pays. While it waits, the job holds no goroutine and no handler slot.
func (s orders) fillCart(ctx context.Context, ref string) ([]messages.Item, error) {
	const added, paid, canceled = 0, 1, 2
	var cart []messages.Item
	for round := 0; ; round++ {
		var item messages.Item
		first, err := jobs.AwaitAny(ctx, fmt.Sprint("cart ", round), paymentTimeout,
			jobs.OnPush("item", &item), jobs.OnSignal("payment", nil), jobs.OnSignal("cancellation", nil))
		if err != nil {
			return nil, err // This suspends the job, or rejects it after the timeout.
		}
		switch first {
		case added:
			cart = append(cart, item)
			_, err := jobs.Step(ctx, fmt.Sprint("reserve ", round), func(ctx context.Context) (bool, error) {
				return true, s.partners.Reserve(ctx, ref, item.SKU)
			})
			if err != nil {
				return nil, err
			}
		case paid:
			return cart, nil
		case canceled:
			return nil, &cluster.HandlerError{Code: http.StatusGone, Message: "the customer has canceled the order"}
		}
	}
}

// announce publishes an event in a step, so that the job does not repeat the event when it resumes.
func (s orders) announce(ctx context.Context, job string, event cluster.Message) error {
	_, err := jobs.Step(ctx, event.Kind(), func(ctx context.Context) (bool, error) { return true, s.publish(ctx, job, event) })
	return err
}

func (s orders) publish(ctx context.Context, job string, event cluster.Message) error {
	return s.node.Publish(ctx, event, cluster.OrderingKey(job), cluster.Unique(event.Kind()+" "+job))
}
