package topics

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
)

// A reply can be lost with its server or be late on a busy machine, so the request timeout doubles after each failure.
const minRequestTimeout, maxRequestTimeout = 500 * time.Millisecond, 4 * time.Second

// maxInFlight bounds the concurrent requests of a node's followers. That many pages of pageBytes fit into the 64 MiB
// that a server buffers for a connection.
const maxInFlight = 48

// requestWithRetry retries a follower's request until it succeeds, fails permanently or ctx is canceled. Each attempt
// waits for a permit before its timeout starts, so a crowd of followers queues up in the node instead of timing out in
// the server.
func (t *Topics) requestWithRetry(ctx context.Context, request func(context.Context) error) error {
	return t.retryWithPermits(ctx, t.permits, request)
}

func (t *Topics) retryWithPermits(ctx context.Context, permits chan struct{}, request func(context.Context) error) error {
	retries := natsio.Retries{First: minRequestTimeout / 6, Max: maxRequestTimeout / 6, Pacer: natsio.PacerOf(t.nc)}
	for limit := minRequestTimeout; ctx.Err() == nil; limit = min(2*limit, maxRequestTimeout) {
		select {
		case permits <- struct{}{}:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		once, cancel := context.WithTimeout(ctx, limit)
		err := request(once)
		cancel()
		if err == nil || errors.Is(err, natsio.ErrDenied) || errors.Is(err, nats.ErrConnectionClosed) {
			<-permits
			return err
		}
		// Keeping the permit during the backoff also bounds the rate of requests that fail immediately.
		retries.Wait(ctx)
		<-permits
	}
	return context.Cause(ctx)
}
