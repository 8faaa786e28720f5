package natsio

import (
	"context"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go"
)

type failFastKey struct{}

// FailFast returns a context under which [Retry] makes one attempt with [ManyRequests]. It is for monitors, which report
// an outage instead of waiting for its end.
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
	return Retry(ctx, nc, func(ctx context.Context) error {
		err := nc.FlushWithContext(ctx)
		if errors.Is(err, nats.ErrConnectionClosed) && !nc.IsClosed() { // This is how nats.go reports a disconnect.
			return nats.ErrDisconnected
		}
		return err
	}, LargeReply())
}
