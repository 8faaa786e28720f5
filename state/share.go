package state

import (
	"context"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/flight"
	"github.com/catga/catga-go/internal/streams"
)

// bucketKey identifies a bucket on a connection. Requests are shared by this key rather than per Store, because a
// program may open the same store many times.
type bucketKey struct {
	nc     *nats.Conn
	stream string
}

func (b *bucket) key() bucketKey { return bucketKey{b.nc, b.stream} }

type subjectKey struct {
	bucketKey
	subject string
}

type pageKey struct {
	bucketKey
	after  uint64
	single bool
}

var (
	latestReads flight.Group[subjectKey, streams.Message]
	pageReads   flight.Group[pageKey, scanPage]
	infoReads   flight.Group[bucketKey, *jetstream.StreamInfo]

	keyPermits = flight.Limiter[bucketKey]{Max: 128}
	// The pages in flight must fit into the 64 MiB that a server buffers for a connection.
	pagePermits = flight.Limiter[bucketKey]{Max: 4}
)

// requestWithRetry retries a request for a single key while NATS is unavailable. The timeout of an attempt starts only
// when the request has a permit.
func (b *bucket) requestWithRetry(ctx context.Context, request func(context.Context) error) error {
	release, err := keyPermits.Acquire(ctx, b.key())
	if err != nil {
		return err
	}
	defer release()
	return streams.RetryTransient(ctx, request)
}
