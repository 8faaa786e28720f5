package write

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync/atomic"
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
	// maxPipelinedWrites limits the writes of a group that are in flight without an atomic batch.
	maxPipelinedWrites = 128
	// conflictPause limits the time that is wasted on batches while conflicts are frequent.
	conflictPause = 100 * time.Millisecond
	// oldestGroupingServer is known to sync a batch once. Version 2.14 syncs each of its messages.
	oldestGroupingServer = "2.15.0"
	// codeDuplicateInBatch rejects a batch in which a message has the ID of a stored one.
	codeDuplicateInBatch jetstream.ErrorCode = 10201
)

// GroupCommit is the committer of one stream. It lets writes share a disk sync, by storing them in an atomic batch.
//
// A single server stages each batch in files of its own, which takes as long as about 20 synced writes. It therefore gets a
// batch only if sampleSize writes are waiting and it syncs every write. A replicated stream stages a batch in memory, and
// replicates it in one round. Any other group is pipelined.
//
// A batch fails as a whole. Each of its writes is then repeated individually, and so gets its own outcome.
//
// The zero value is ready to use.
type GroupCommit struct {
	writes  flight.Grouper[*nats.Msg, uint64]
	verdict atomic.Pointer[verdict] // nil before the first one
}

// verdict is a finding whether the stream gains from atomic batches.
type verdict struct {
	isAtomic bool
	expires  time.Time
}

// Attempt is the outcome of one attempt to store a message.
type Attempt struct {
	Seq  uint64 // 0 unless the message is known to be stored
	Lost error  // why it is unknown whether the message is stored, or nil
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
	if len(m.Data) > maxGroupedBytes {
		return publish(nil)
	}
	return g.writes.Send(ctx, g.choosePolicy(js.Conn(), flight.AllowsLinger(ctx)), m, publish, g.newSender(js))
}

// Submit is Write for a message that may linger, and whose caller does not wait. It calls done exactly once, which must
// not block. Unless a group is known to have stored m, the caller has to repeat it with Write.
func (g *GroupCommit) Submit(ctx context.Context, js jetstream.JetStream, m *nats.Msg, done func(seq uint64, stored bool)) {
	if len(m.Data) > maxGroupedBytes {
		done(0, false)
		return
	}
	g.writes.Submit(ctx, g.choosePolicy(js.Conn(), true), m, g.newSender(js), done)
}

// WriteAll makes one attempt to store up to 1,000 messages as a group of their own. The caller has to repeat individually
// those that it has not stored, which include large ones, and all of a group that is too small to be worthwhile.
func (g *GroupCommit) WriteAll(ctx context.Context, js jetstream.JetStream, ms []*nats.Msg) []Attempt {
	all := make([]groupedWrite, len(ms))
	var group []*groupedWrite
	for i, m := range ms {
		all[i].In = m
		if len(m.Data) <= maxGroupedBytes {
			group = append(group, &all[i])
		}
	}
	if IsWorthGrouping(len(group)) && ctx.Err() == nil {
		_ = g.commit(ctx, js, group) // The individual writes report the reason.
	}
	attempts := make([]Attempt, len(ms))
	for i, w := range all {
		attempts[i] = Attempt{Seq: w.Out, Lost: w.Lost}
	}
	return attempts
}

// IsWorthGrouping reports whether so many writes are cheaper as a group.
func IsWorthGrouping(writes int) bool { return writes >= sampleSize }

// choosePolicy lets an urgent write queue up behind others only where it would otherwise wait for their syncs. On a
// cluster, concurrent writes share the syncs of the Raft log.
func (g *GroupCommit) choosePolicy(nc *nats.Conn, mayLinger bool) flight.GroupPolicy {
	p := flight.GroupPolicy{Busy: busyWrites, MinSize: sampleSize, MayLinger: mayLinger}
	if isAtomic, known := g.recallVerdict(); known && !isAtomic || nc.ConnectedClusterName() != "" {
		p.Busy = math.MaxInt
	}
	return p
}

func (g *GroupCommit) newSender(js jetstream.JetStream) flight.GroupSender[*nats.Msg, uint64] {
	return func(ctx context.Context, group []*groupedWrite) time.Duration {
		return pauseAfter(g.commit(ctx, js, group))
	}
}

func (g *GroupCommit) recallVerdict() (isAtomic, known bool) {
	if v := g.verdict.Load(); v != nil && time.Now().Before(v.expires) {
		return v.isAtomic, true
	}
	return false, false
}

// commit makes one attempt to store a group. If it is unknown whether individual writes are slow, the first writes
// serve as the sample.
func (g *GroupCommit) commit(ctx context.Context, js jetstream.JetStream, group []*groupedWrite) error {
	ctx, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
	defer cancel()
	start := time.Now()
	isAtomic, known := g.recallVerdict()
	if !known {
		version := natsio.ParseVersion(js.Conn().ConnectedServerVersion())
		isAtomic = slices.Compare(version, natsio.ParseVersion(oldestGroupingServer)) >= 0
		if isAtomic && js.Conn().ConnectedClusterName() == "" {
			if err := storeConcurrently(ctx, js, group[:sampleSize]); err != nil {
				return err
			}
			isAtomic = time.Since(start) > sampleSize*slowWrite
			group = group[sampleSize:]
		}
		g.verdict.Store(&verdict{isAtomic, start.Add(flight.VerdictLifetime)})
	}
	switch deadline, _ := ctx.Deadline(); {
	case len(group) == 0:
		return nil
	case time.Until(deadline) < natsio.RequestTimeout/2:
		return nil // A batch that is cut off would count against the server's limit for 10 s, so none begins late.
	case isAtomic && len(group) >= sampleSize:
		return storeAtomically(ctx, js, group)
	}
	return storeConcurrently(ctx, js, group)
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
	_ = flight.ForEach(maxPipelinedWrites, len(group), func(i int) error {
		w := group[i]
		ack, err := js.PublishMsg(ctx, w.In, jetstream.WithRetryAttempts(0))
		errs[i] = access.ExplainTimeout(js.Conn(), err, w.In.Subject)
		w.Lost = unconfirmed(errs[i])
		if err == nil && !ack.Duplicate { // The caller finds out about a duplicate with its own write.
			w.Out, w.Answered = ack.Sequence, true
		}
		return ctx.Err() // After a timeout, the remaining writes are not sent.
	})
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
