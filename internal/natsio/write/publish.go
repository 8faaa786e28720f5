package write

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
)

// Publish makes one attempt to store m. Every conditional write goes through it.
//
// A leader cannot compare revisions while it replicates another write to the subject. That write is usually committed
// within milliseconds, but an election can also discard it, so Publish asks again with exponential backoff until the
// leader can decide. After RequestTimeout, or when ctx is done, it returns a transient error.
func Publish(ctx context.Context, js jetstream.JetStream, m *nats.Msg, opts ...jetstream.PublishOpt) (*jetstream.PubAck, error) {
	if err := awaitHolds(ctx, js.Conn(), m.Subject); err != nil {
		return nil, err
	}
	opts = append([]jetstream.PublishOpt{jetstream.WithRetryAttempts(0)}, opts...)
	start := time.Now()
	for backoff := time.Millisecond; ; backoff = min(2*backoff, natsio.RetryDelay) {
		ack, err := js.PublishMsg(ctx, m, opts...)
		if !natsio.IsReplicating(err) {
			return ack, access.ExplainTimeout(js.Conn(), err, m.Subject)
		}
		if time.Since(start) >= natsio.RequestTimeout || !natsio.Sleep(ctx, backoff/2+rand.N(backoff)) {
			return nil, fmt.Errorf("an earlier write to %s is still being replicated: NATS may have no quorum (%w)", m.Subject, err)
		}
	}
}
