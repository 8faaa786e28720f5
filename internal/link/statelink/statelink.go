// Package statelink gives the catga command the read and write paths of package state, for values of any type and with
// their revisions and deadlines. As methods of state.Store, these operations would be permanent.
package statelink

import (
	"context"
	"time"

	"github.com/catga/catga-go/internal/inspect/statestores"
)

// Store is a state store whose values are opaque bytes.
type Store interface {
	// Snapshot returns the values that the keys with a prefix had at one moment during the call, in no particular order.
	Snapshot(ctx context.Context, prefix string) ([]statestores.Entry, error)
	// Edit changes distinct, sorted keys in one transaction, with the limits and errors of state.Store.UpdateMany. Each key
	// keeps its record of state.By.
	Edit(ctx context.Context, keys []string, plan Plan) error
}

// Plan returns the change of each key, or nil to leave it alone. The entry of a key without a value is zero, and now is the
// time of the NATS server. After a conflict, the function is called again.
type Plan func(old []statestores.Entry, now time.Time) ([]*Change, error)

// Change is the new state of a key.
type Change struct {
	// Value is nil to delete the key, which must have a value.
	Value []byte
	// Expires is zero for a permanent value. A stored lifetime counts from the moment at which the server receives the value,
	// so the stored deadline differs from it by up to the latency of a request.
	Expires time.Time
}

type receiverKey struct{}

// WithReceiver returns a context with which state.Open assigns the store to *receiver. Such a store may change the settings of
// its stream despite Config.NoProvision, and it does not relay the messages of state.Send.
func WithReceiver(ctx context.Context, receiver *Store) context.Context {
	return context.WithValue(ctx, receiverKey{}, receiver)
}

// ReceiverOf returns the argument of WithReceiver, or nil.
func ReceiverOf(ctx context.Context) *Store {
	receiver, _ := ctx.Value(receiverKey{}).(*Store)
	return receiver
}
