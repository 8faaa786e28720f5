// Package partners simulates the warehouse, the payment provider and the carrier of the shop. A real shop would call
// their APIs. The simulation keeps its bookings in the state store "bookings".
//
// The methods behave as a saga needs them to. Each is idempotent. A cancellation succeeds even if nothing was booked,
// and blocks later bookings under the same reference, because a request that timed out can still arrive.
package partners

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/state"
)

// Booking is what one partner knows about one order. Its key is "<partner>/<reference>".
type Booking struct {
	SKUs     []string `json:"skus,omitempty"`     // the items that the warehouse has reserved
	Cents    int      `json:"cents,omitempty"`    // the amount that the payment provider has charged
	Requests int      `json:"requests,omitempty"` // the charges that the payment provider was asked for
	Shipped  bool     `json:"shipped,omitempty"`  // whether the carrier has accepted the parcel
	Canceled bool     `json:"canceled,omitempty"` // whether the booking was released, refunded or recalled
}

// Client calls the partners.
type Client struct{ bookings *state.Store[Booking] }

// Open returns a client.
func Open(ctx context.Context, node *cluster.Node) (Client, error) {
	bookings, err := state.Open[Booking](ctx, node, "bookings")
	return Client{bookings}, err
}

// Reserve sets an item aside in the warehouse.
func (c Client) Reserve(ctx context.Context, ref, sku string) error {
	_, err := c.book(ctx, "stock/"+ref, func(b *Booking) {
		if !slices.Contains(b.SKUs, sku) {
			b.SKUs = append(b.SKUs, sku)
		}
	})
	return err
}

// Release returns all reserved items to the stock.
func (c Client) Release(ctx context.Context, ref string) error {
	_, err := c.cancel(ctx, "stock/"+ref)
	return err
}

// Charge takes the money. If the name of the customer starts with "declined-", the card is declined. With "flaky-",
// the first two requests fail, and with "outage-" all of them do.
func (c Client) Charge(ctx context.Context, ref, customer string, cents int) error {
	if strings.HasPrefix(customer, "declined-") {
		return &cluster.HandlerError{Code: http.StatusPaymentRequired, Message: "the card was declined"}
	}
	b, err := c.book(ctx, "payment/"+ref, func(b *Booking) {
		b.Requests++
		unavailable := strings.HasPrefix(customer, "outage-") || strings.HasPrefix(customer, "flaky-") && b.Requests <= 2
		if !unavailable {
			b.Cents = cents
		}
	})
	if err == nil && b.Cents == 0 {
		return errors.New("the payment provider is unavailable")
	}
	return err
}

// Refund returns the money, and reports whether there was a charge.
func (c Client) Refund(ctx context.Context, ref string) (charged bool, err error) {
	b, err := c.cancel(ctx, "payment/"+ref)
	return b.Cents > 0, err
}

// Ship hands the parcel to the carrier, which refuses it if the name of the customer starts with "remote-". With
// "slow-", it accepts the parcel immediately, but takes two seconds to respond.
func (c Client) Ship(ctx context.Context, ref, customer string) error {
	if strings.HasPrefix(customer, "remote-") {
		return &cluster.HandlerError{Code: http.StatusUnprocessableEntity, Message: "the carrier does not serve the address"}
	}
	_, err := c.book(ctx, "shipment/"+ref, func(b *Booking) { b.Shipped = true })
	if err != nil || !strings.HasPrefix(customer, "slow-") {
		return err
	}
	select {
	case <-time.After(2 * time.Second):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Recall stops the parcel.
func (c Client) Recall(ctx context.Context, ref string) error {
	_, err := c.cancel(ctx, "shipment/"+ref)
	return err
}

func (c Client) book(ctx context.Context, key string, change func(*Booking)) (Booking, error) {
	return c.bookings.Update(ctx, key, func(b *Booking) error {
		if b.Canceled {
			return cluster.Permanent(errors.New("the booking " + key + " was canceled"))
		}
		change(b)
		return nil
	})
}

func (c Client) cancel(ctx context.Context, key string) (Booking, error) {
	return c.bookings.Update(ctx, key, func(b *Booking) error {
		b.Canceled = true
		return nil
	})
}
