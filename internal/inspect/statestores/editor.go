package statestores

import (
	"context"
	"time"
)

// Editor gives the catga command and the dashboard the read and write paths of package state, for values of any type and
// with their revisions and deadlines.
type Editor interface {
	// Snapshot returns the values that the keys with a prefix had at one moment during the call, in no particular order.
	Snapshot(ctx context.Context, prefix string) ([]Entry, error)
	// Range is state.Store.Range in ascending order. A cursor is the last key of a page as wire.Escape spells it, which is
	// safe in a URL and in a shell. next is empty on the last page.
	Range(ctx context.Context, prefix, cursor string, limit int) (page []Entry, next string, err error)
	// Edit changes distinct keys in one transaction, with the limits and errors of state.Store.Transact. Each key
	// keeps its record of state.By.
	Edit(ctx context.Context, keys []string, plan Plan) error
}

// Plan returns the change of each key, or nil to leave it alone. The entry of a key without a value is zero, and now is the
// time of the NATS server. After a conflict, the function is called again.
type Plan func(old []Entry, now time.Time) ([]*Change, error)

// Change is the new state of a key.
type Change struct {
	// Value is nil to delete the key, which must have a value.
	Value []byte
	// Expires is zero for a permanent value.
	Expires time.Time
}
