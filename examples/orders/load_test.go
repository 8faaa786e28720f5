//go:build unix

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/catga/catga-go/internal/natstest"
)

// load is a group of customers, each of whom places orders sequentially.
type load struct {
	customers errgroup.Group
	accepted  []atomic.Int64 // the orders that got a 201, by customer
	isOver    atomic.Bool
}

func orderID(customer, n int) string { return fmt.Sprintf("%d-%d", customer, n) }

// startLoad continues after the given number of orders of each customer.
func (s *shop) startLoad(ctx context.Context, accepted []int, interval time.Duration) *load {
	l := &load{accepted: make([]atomic.Int64, len(accepted))}
	for c, first := range accepted {
		l.accepted[c].Store(int64(first))
		body := fmt.Sprintf(`{"customer": "customer %d", "item": "tea"}`, c)
		l.customers.Go(func() error {
			for n := first; !l.isOver.Load(); n++ {
				if _, err := s.requestWithRetries(ctx, c, "POST", "/orders", orderID(c, n), body); err != nil {
					return fmt.Errorf("order %s: %w", orderID(c, n), err)
				}
				l.accepted[c].Add(1)
				time.Sleep(interval) // This sets the rate of the load.
			}
			return nil
		})
	}
	return l
}

func (l *load) countAccepted() (counts []int) {
	for c := range l.accepted {
		counts = append(counts, int(l.accepted[c].Load()))
	}
	return counts
}

// awaitOrders waits until every customer has placed n more orders.
func (l *load) awaitOrders(t *testing.T, n int) {
	t.Helper()
	for c, before := range l.countAccepted() {
		natstest.Eventually(t, "more orders are accepted", func() bool { return l.countAccepted()[c] >= before+n })
	}
}

func (l *load) stop(t *testing.T) (accepted []int) {
	t.Helper()
	l.isOver.Store(true)
	if err := l.customers.Wait(); err != nil {
		t.Fatal(err)
	}
	return l.countAccepted()
}

// checkShipped checks that every accepted order is charged once, in its customer's sequence, and then shipped.
func (s *shop) checkShipped(ctx context.Context, accepted []int) {
	s.t.Helper()
	for c, count := range accepted {
		for n := range count {
			o, err := s.awaitShipment(ctx, c, orderID(c, n))
			if err != nil || o.ID != orderID(c, n) || o.Number != n+1 || !slices.Equal(o.Steps, []string{"received", "paid", "shipped"}) {
				natstest.Violationf(s.t, "order %d of customer %d: %+v, %v", n+1, c, o, err)
				s.t.FailNow()
			}
		}
	}
	s.t.Log("orders by customer:", accepted)
}

// awaitShipment polls an order, because a message that failed during a fault blocks its customer's key until its retry.
func (s *shop) awaitShipment(ctx context.Context, machine int, id string) (o order, _ error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	for tick := time.Tick(100 * time.Millisecond); ; <-tick {
		data, err := s.requestWithRetries(ctx, machine, "GET", "/orders/"+id, "", "")
		if err == nil {
			err = json.Unmarshal(data, &o)
		}
		if err != nil || len(o.Steps) >= 3 {
			return o, err
		}
	}
}
