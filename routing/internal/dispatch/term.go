package dispatch

import (
	"context"
	"errors"
)

// ErrSuperseded ends a term after a worker or a checkpoint has shown that a later one exists.
var ErrSuperseded = errors.New("a newer dispatcher has taken over")

// Term is the period during which this node holds a lock.
type Term interface {
	// Fence returns the fencing token, which is greater than that of every earlier term.
	Fence() uint64
	// Held reports whether this node still holds the lock.
	Held() bool
}

// LockFunc acquires the named lock and runs do while this node holds it.
type LockFunc func(ctx context.Context, name string, do func(context.Context, Term) error) error
