package streams

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/flight"
)

type ensureKey struct {
	nc          *nats.Conn
	replicas    int
	noProvision bool
	maxBytes    int64
	want        string // The configurations, as JSON.
}

var (
	ensureCalls   flight.Group[ensureKey, struct{}]
	ensurePermits = flight.Limiter[*nats.Conn]{Max: 16}
)

// EnsureShared is [Ensure] for streams that are created on first use, possibly by thousands of goroutines. Equal calls
// on one connection share their requests, and only a few different ones run concurrently.
func EnsureShared(ctx context.Context, nc *nats.Conn, o Options, want ...jetstream.StreamConfig) error {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, defaultEnsureTimeout)
		defer cancel()
	}
	configs, err := json.Marshal(want)
	if err != nil {
		return fmt.Errorf("encode the stream configuration: %w", err)
	}
	key := ensureKey{nc, o.Replicas, o.NoProvision, o.MaxBytes, string(configs)}
	_, err = ensureCalls.Do(ctx, key, func() (none struct{}, err error) {
		release, err := ensurePermits.Acquire(ctx, nc)
		if err != nil {
			return none, err
		}
		defer release()
		return none, Ensure(ctx, nc, o, want...)
	})
	return err
}
