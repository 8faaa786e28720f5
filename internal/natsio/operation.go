package natsio

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/outcome"
)

const (
	maxOperationDelay = time.Second
	firstListTimeout  = 5 * time.Second // the default of nats.go for a context without a deadline
)

// RetryOperation is like [RetryTransient] for an operation whose requests have their own timeouts. It backs off
// exponentially, because each attempt can make many requests.
func RetryOperation(ctx context.Context, operation func() error) error {
	_, hasDeadline := ctx.Deadline()
	begin := time.Now()
	retries := Retries{First: RetryDelay, Max: maxOperationDelay}
	for {
		err := operation()
		isStopped := errors.Is(err, outcome.ErrNotJoined) || errors.Is(err, outcome.ErrClosed)
		if err == nil || isStopped || IsPermanent(err) {
			return err
		}

		isOverdue := !hasDeadline && time.Since(begin) > defaultRetryTimeout
		if isOverdue || ctx.Value(failFastKey{}) != nil || !retries.Wait(ctx) {
			return AddContextError(ctx, err)
		}
	}
}

// RepeatUnanswered repeats a read that has no timeout of its own if it gets no answer, so that one lost request does not
// take the whole deadline of ctx. The timeout doubles, because the answer may be a long list. Errors are not retried.
func RepeatUnanswered[T any](ctx context.Context, read func(context.Context) (T, error)) (T, error) {
	if _, hasDeadline := ctx.Deadline(); !hasDeadline {
		return read(ctx)
	}

	for timeout := firstListTimeout; ; timeout *= 2 {
		attempt, cancel := context.WithTimeout(ctx, timeout)
		result, err := read(attempt)
		isUnanswered := err != nil && attempt.Err() != nil && !IsPermanent(err)
		cancel()

		if !isUnanswered || ctx.Err() != nil {
			return result, err
		}
	}
}

type failFastKey struct{}

// FailFast returns a context under which [RetryOperation] makes one attempt. It is for monitors, which report an outage
// instead of waiting for its end.
func FailFast(ctx context.Context) context.Context {
	return context.WithValue(ctx, failFastKey{}, true)
}

// AddContextError makes the error of the last attempt wrap the error of ctx, if ctx is done. It leaves out the cause of
// ctx, which can be the verdict on another operation.
func AddContextError(ctx context.Context, err error) error {
	if err == nil || ctx.Err() == nil || errors.Is(err, ctx.Err()) {
		return err
	}
	return fmt.Errorf("%w (%w)", err, ctx.Err())
}

// Flush waits until a server has processed the subscriptions of nc, even across a reconnect. It gives up when ctx is done,
// or after 30 s if ctx has no deadline.
func Flush(ctx context.Context, nc *nats.Conn) error {
	return RetryLargeRead(ctx, func(ctx context.Context) error {
		err := nc.FlushWithContext(ctx)
		if errors.Is(err, nats.ErrConnectionClosed) && !nc.IsClosed() { // This is how nats.go reports a disconnect.
			return nats.ErrDisconnected
		}
		return err
	})
}
