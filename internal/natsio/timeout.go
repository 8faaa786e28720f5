package natsio

import (
	"context"
	"errors"
	"time"
)

// RequestTimeout is the timeout of one JetStream request, or of each message in a batched read.
const RequestTimeout = 2 * time.Second

// WithIdleTimeout returns a context for an operation that makes several requests. It expires if [RequestTimeout] passes
// without a call of [RecordReply], and after 30 s at the latest. With one fixed timeout for all requests, an operation
// such as a binary search would fail on every attempt over a slow link.
func WithIdleTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return withIdleTimeout(ctx, RequestTimeout)
}

func withIdleTimeout(parent context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	inner, cancel := context.WithCancelCause(parent)
	c := &idleContext{parent: parent, inner: inner, timeout: timeout, limit: time.Now().Add(defaultRetryTimeout)}
	c.timer = time.AfterFunc(timeout, func() { cancel(errIdle) })
	return c, func() {
		c.timer.Stop()
		cancel(nil)
	}
}

// RecordReply restarts all idle timeouts of ctx. Package read calls it for each request that succeeds.
func RecordReply(ctx context.Context) {
	if c, ok := ctx.Value(idleKey{}).(*idleContext); ok && c.inner.Err() == nil {
		c.timer.Reset(min(c.timeout, time.Until(c.limit)))
		RecordReply(c.parent)
	}
}

type idleKey struct{}

var errIdle = errors.New("idle timeout")

// idleContext hides inner from package context, whose derived contexts would otherwise report an expiry as
// context.Canceled.
type idleContext struct {
	parent, inner context.Context
	timer         *time.Timer
	timeout       time.Duration
	limit         time.Time
}

func (c *idleContext) Deadline() (time.Time, bool) {
	if deadline, ok := c.parent.Deadline(); ok && deadline.Before(c.limit) {
		return deadline, true
	}
	return c.limit, true
}

func (c *idleContext) Done() <-chan struct{} { return c.inner.Done() }

func (c *idleContext) Err() error {
	err := c.inner.Err()
	if err != nil && errors.Is(context.Cause(c.inner), errIdle) {
		return context.DeadlineExceeded
	}
	return err
}

func (c *idleContext) Value(key any) any {
	if key == (idleKey{}) {
		return c
	}
	return c.parent.Value(key)
}

// AfterFunc lets package context derive a context without starting a goroutine.
func (c *idleContext) AfterFunc(f func()) (stop func() bool) { return context.AfterFunc(c.inner, f) }
