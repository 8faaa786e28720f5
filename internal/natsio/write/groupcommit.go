package write

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/flight"
)

const (
	// busyWrites are enough to keep the server's disk busy, so further writes would wait anyway.
	busyWrites = 16
	// maxGroupedBytes is the size limit for a message in a group, because the server buffers a batch in memory.
	maxGroupedBytes = 8 << 10
	// conflictPause limits the time that is wasted on batches while conflicts are frequent.
	conflictPause = 100 * time.Millisecond
	// oldestGroupingServer is known to sync a batch once. Version 2.14 syncs each of its messages.
	oldestGroupingServer = "2.15.0"
	// codeDuplicateInBatch rejects a batch in which a message has the ID of a stored one.
	codeDuplicateInBatch jetstream.ErrorCode = 10201
)

// GroupCommit lets concurrent writes to one stream share a disk sync, by storing them in an atomic batch.
//
// A single server stages each batch in files of its own, which takes as long as about 20 synced writes. A batch is
// therefore used only if sampleSize writes are waiting, and only if the server syncs every write. Clustered servers need
// none, because concurrent writes share the syncs of the Raft log.
//
// A batch fails as a whole. Each of its writes is then repeated individually, and so gets its own outcome.
//
// The zero value is ready to use.
type GroupCommit struct {
	writes    flight.Grouper[*nats.Msg, uint64]
	slowUntil time.Time // until when individual writes are known to be slow; used by the sender of a group only
}

type groupedWrite = flight.GroupedRequest[*nats.Msg, uint64]

// Write stores m and returns its sequence. It calls publish to store m individually, unless a group has stored it. That
// can follow an attempt with an unknown outcome, whose error publish then gets, so m needs a deduplication ID or an
// expected sequence.
//
// Once m is part of a group, Write awaits the reply even if ctx is canceled, for at most RequestTimeout.
func (g *GroupCommit) Write(
	ctx context.Context, js jetstream.JetStream, m *nats.Msg, publish func(lost error) (uint64, error),
) (uint64, error) {
	if len(m.Data) > maxGroupedBytes || js.Conn().ConnectedClusterName() != "" {
		return publish(nil)
	}
	policy := flight.GroupPolicy{Busy: busyWrites, MinSize: sampleSize, MayLinger: flight.AllowsLinger(ctx)}
	return g.writes.Send(ctx, policy, m, publish,
		func(ctx context.Context, group []*groupedWrite) time.Duration { return g.commit(ctx, js, group) })
}

// commit makes one attempt to store a group. If it is unknown whether individual writes are slow, the first writes
// serve as the sample.
func (g *GroupCommit) commit(ctx context.Context, js jetstream.JetStream, group []*groupedWrite) (pause time.Duration) {
	if slices.Compare(natsio.ParseVersion(js.Conn().ConnectedServerVersion()), natsio.ParseVersion(oldestGroupingServer)) < 0 {
		return flight.VerdictLifetime
	}
	ctx, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
	defer cancel()
	if start := time.Now(); start.After(g.slowUntil) {
		if err := storeConcurrently(ctx, js, group[:sampleSize]); err != nil {
			return pauseAfter(err)
		}
		if time.Since(start) <= sampleSize*slowWrite {
			return flight.VerdictLifetime
		}
		g.slowUntil, group = start.Add(flight.VerdictLifetime), group[sampleSize:]
	}
	// A batch that is cut off would count against the server's limit for 10 s, so none begins late.
	if deadline, _ := ctx.Deadline(); len(group) < sampleSize || time.Until(deadline) < natsio.RequestTimeout/2 {
		return 0
	}
	return pauseAfter(storeAtomically(ctx, js, group))
}

// pauseAfter returns how long to write individually after a group has ended with err.
func pauseAfter(err error) time.Duration {
	switch {
	case err == nil:
		return 0
	case natsio.IsRevisionConflict(err), natsio.IsReplicating(err), natsio.Code(err) == codeDuplicateInBatch:
		return conflictPause
	case errors.Is(err, jetstream.ErrNoStreamResponse): // The stream is created on first use.
		return conflictPause
	}
	return flight.VerdictLifetime
}

func storeAtomically(ctx context.Context, js jetstream.JetStream, group []*groupedWrite) error {
	ms := make([]*nats.Msg, len(group))
	for i, w := range group {
		ms[i] = w.In
	}
	seq, err := publishAtomicBatch(ctx, js, ms)
	if err != nil {
		for _, w := range group {
			w.Lost = unconfirmed(err)
		}
		return err
	}
	for _, w := range slices.Backward(group) { // The messages of a batch have consecutive sequences.
		w.Out, w.Answered = seq, true
		seq--
	}
	return nil
}

func storeConcurrently(ctx context.Context, js jetstream.JetStream, group []*groupedWrite) error {
	if err := awaitHolds(ctx, js.Conn(), group[0].In.Subject); err != nil {
		return err
	}
	errs := make([]error, len(group))
	var requests sync.WaitGroup
	for i, w := range group {
		requests.Go(func() {
			ack, err := js.PublishMsg(ctx, w.In, jetstream.WithRetryAttempts(0))
			errs[i] = access.ExplainTimeout(js.Conn(), err, w.In.Subject)
			w.Lost = unconfirmed(errs[i])
			if err == nil && !ack.Duplicate { // The caller finds out about a duplicate with its own write.
				w.Out, w.Answered = ack.Sequence, true
			}
		})
	}
	requests.Wait()
	return errors.Join(errs...)
}

// unconfirmed returns the error of a write if that may have been stored, and otherwise nil.
func unconfirmed(err error) error {
	if natsio.MayBeStored(err) && !errors.Is(err, natsio.ErrDenied) {
		return err
	}
	return nil
}

// IsFromBatch reports whether a message was stored in an atomic batch. A single server republishes such a message
// before it has synced it, but answers reads only afterwards.
func IsFromBatch(h nats.Header) bool { return h.Get(headerBatchID) != "" }
