package lazy

import (
	"context"
	"sync"
	"time"
)

// Deriving a context registers it with its parent, under a lock that all its siblings share, and may start a timer. Most
// of the contexts around a short handler end before anything has looked at them.

// WithCancel is [context.WithCancelCause], but derives the context only when its cancellation is first looked at.
func WithCancel(parent context.Context) (context.Context, context.CancelCauseFunc) {
	c := &lazyContext{parent: parent}
	return c, c.cancel
}

// WithTimeout is the same for [context.WithTimeoutCause], except that it ignores the parent's deadline. The parent
// still cancels the result when that passes.
func WithTimeout(parent context.Context, timeout time.Duration, cause error) (context.Context, context.CancelCauseFunc) {
	c := &lazyContext{parent: parent, deadline: time.Now().Add(timeout), expiry: cause}
	return c, c.cancel
}

type lazyContext struct {
	parent   context.Context
	deadline time.Time // zero for WithCancel
	expiry   error

	mu         sync.Mutex
	derived    context.Context // nil until it is needed
	end        context.CancelCauseFunc
	isCanceled bool
}

func (c *lazyContext) Done() <-chan struct{} { return c.derive().Done() }
func (c *lazyContext) Err() error            { return c.derive().Err() }

func (c *lazyContext) Deadline() (time.Time, bool) {
	if c.deadline.IsZero() {
		return c.parent.Deadline()
	}
	return c.deadline, true
}

func (c *lazyContext) Value(key any) any {
	if IsCancellationKey(key) {
		return c.derive().Value(key)
	}
	return c.parent.Value(key)
}

// IsCancellationKey reports whether a key of Context.Value may be that with which package context finds the cause of a
// cancellation, and the context in which to register a child.
func IsCancellationKey(key any) bool {
	_, ok := key.(*int)
	return ok
}

func (c *lazyContext) derive() context.Context {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.derived != nil:
	case c.isCanceled: // Whatever has happened to the parent since then has come too late.
		c.derived, c.end = context.WithCancelCause(context.WithoutCancel(c.parent))
		c.end(nil)
	case c.deadline.IsZero():
		c.derived, c.end = context.WithCancelCause(c.parent)
	default:
		derived, cancel := context.WithDeadlineCause(withoutDeadline{c.parent}, c.deadline, c.expiry)
		c.derived, c.end = derived, func(error) { cancel() }
	}
	return c.derived
}

func (c *lazyContext) cancel(cause error) {
	if cause != nil {
		c.derive() // An earlier cancellation of the parent keeps its own cause.
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isCanceled = true
	if c.end != nil {
		c.end(cause)
	}
}

// withoutDeadline hides a deadline that may be paused. A context with a later one would rely on it, and never time out.
type withoutDeadline struct{ context.Context }

func (withoutDeadline) Deadline() (time.Time, bool) { return time.Time{}, false }
