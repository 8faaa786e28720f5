package write

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
)

// Resender aborts the pending writes that a failover has lost, so that they are resent before RequestTimeout has
// passed: see [read.LossDetector]. Such a write may have been stored nevertheless, so it needs a deduplication ID.
//
// A Resender is safe for concurrent use. A nil Resender aborts nothing.
type Resender struct {
	nc            *nats.Conn
	losses        *read.LossDetector
	infoSubjectOf func(subject string) string
}

// NewResender returns a Resender. streamOf returns the name of the stream that stores a subject.
func NewResender(js jetstream.JetStream, streamOf func(subject string) string) *Resender {
	return &Resender{
		nc: js.Conn(), losses: read.LossDetectorOf(js.Conn()),
		infoSubjectOf: func(subject string) string { return "$JS.API.STREAM.INFO." + streamOf(subject) },
	}
}

// PublishWatched is [Publish] for a caller that recovers from an unknown outcome. It times out as soon as a failover has
// probably lost the write.
func PublishWatched(ctx context.Context, js jetstream.JetStream, m *nats.Msg, opts ...Option) (*jetstream.PubAck, error) {
	if read.IsSingleServer(js.Conn()) {
		return Publish(ctx, js, m, opts...)
	}
	watched, stop := NewResender(js, wire.StreamOfSubject).Watch(ctx, m.Subject)
	defer stop()
	ack, err := Publish(watched, js, m, opts...)
	if errors.Is(err, context.Canceled) && !errors.Is(ctx.Err(), context.Canceled) {
		return nil, fmt.Errorf("%w on %s (%w)", natsio.ErrNoAnswer, m.Subject, context.DeadlineExceeded)
	}
	return ack, err
}

// Retry is [natsio.Retry] for a write to subject, but repeats an attempt as soon as it is known to be lost.
func (r *Resender) Retry(ctx context.Context, subject string, write func(context.Context) error) error {
	var nc *nats.Conn
	if r != nil {
		nc = r.nc
	}
	return natsio.Retry(ctx, nc, write, natsio.WatchedWrite(r, subject))
}

// Watch returns a context that is also canceled once the writes that were just sent to subject are known to be lost.
// The caller must call stop.
func (r *Resender) Watch(ctx context.Context, subject string) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	id := r.AddWrite(ctx, cancel, subject)
	return ctx, func() {
		r.RemoveWrite(id)
		cancel()
	}
}

// AddWrite tracks a write. It does not allocate.
func (r *Resender) AddWrite(ctx context.Context, abort context.CancelFunc, subject string) (id uint64) {
	if r == nil {
		return 0
	}
	return r.losses.Add(read.Request{
		Conn: r.nc, Context: ctx, Abort: abort, IsWrite: true, Name: subject, InfoSubjectOf: r.infoSubjectOf,
	})
}

// RemoveWrite stops tracking a write.
func (r *Resender) RemoveWrite(id uint64) {
	if r != nil {
		r.losses.Remove(id)
	}
}

// RetryDelay returns the backoff of the connection's outage, or 0 if there is none. Pending writes pile up in an outage, and
// at the pace of a failover, their retries would take the CPU time that the servers need for their elections.
func (r *Resender) RetryDelay(ctx context.Context) time.Duration {
	if r == nil || read.IsSingleServer(r.nc) {
		return 0
	}
	return r.losses.RetryDelay(ctx)
}

// Pacer returns the Pacer of the connection.
func (r *Resender) Pacer() *natsio.Pacer {
	if r == nil {
		return nil
	}
	return r.losses.Pacer()
}
