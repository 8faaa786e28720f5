package provision

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio/flight"
)

// maxConcurrentEnsures is how many different calls an Ensurer runs concurrently.
const maxConcurrentEnsures = 16

// Ensurer creates streams on first use, which thousands of goroutines may reach together. Its zero value is ready to
// use, and serves one connection with one set of options.
type Ensurer struct {
	calls   flight.Group[string, struct{}] // by the configurations, as JSON
	permits flight.Limiter[struct{}]
	setup   sync.Once
}

// Ensure is like the function [Ensure], but equal calls share their requests, and only a few different ones run
// concurrently.
func (e *Ensurer) Ensure(ctx context.Context, nc *nats.Conn, o Options, want ...jetstream.StreamConfig) error {
	e.setup.Do(func() { e.permits.Max = maxConcurrentEnsures })
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, defaultEnsureTimeout)
		defer cancel()
	}
	configs, err := json.Marshal(want)
	if err != nil {
		return fmt.Errorf("encode the stream configuration: %w", err)
	}
	_, err = e.calls.Do(ctx, string(configs), func() (none struct{}, err error) {
		release, err := e.permits.Acquire(ctx, struct{}{})
		if err != nil {
			return none, err
		}
		defer release()
		return none, Ensure(ctx, nc, o, want...)
	})
	return err
}
