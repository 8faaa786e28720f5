package queued

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/job/jobstore"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/clock"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/natsio/write"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/routing/stats"
)

// maxConcurrentWrites is low because other requests to JetStream wait behind the writes that are in flight.
const maxConcurrentWrites = 8

// drop cancels the jobs of messages and then removes the messages. In that order, an interruption leaves a message that
// does nothing instead of a job that waits forever.
func (s *scan) drop(ctx context.Context, q queue, ms []Message) (int, error) {
	if len(ms) == 0 {
		return 0, nil
	}
	reports, err := s.cancelJobs(ctx, ms)
	if err != nil {
		return 0, fmt.Errorf("cancel the jobs of the messages: %w", err)
	}
	var unneeded []Message
	canceled := 0
	for _, m := range ms {
		report := reports[m.Seq]
		s.hasCanceled = s.hasCanceled || report.Canceled
		switch {
		case report.Refusal != nil:
			s.refusal = report.Refusal
		case report.Keep:
			canceled++
			if timed, ok := q.(timedQueue); ok && m.State != stats.QueuedReady {
				s.undoing = append(s.undoing, timedMessage{timed, m})
			}
		default:
			unneeded = append(unneeded, m)
		}
	}
	if len(unneeded) == 0 {
		return canceled, nil
	}
	removed, err := q.remove(ctx, unneeded)
	return canceled + removed, err
}

// dropBatch is drop for a batch of a purge. A message that blocks its key is dropped only after the last batch of its
// queue, or the messages behind it would start before the purge has reached them.
func (s *scan) dropBatch(ctx context.Context, q queue, b batch) (dropped int, err error) {
	if !isOrdered(q) {
		return s.drop(ctx, q, b.waiting)
	}
	var ready []Message
	for _, m := range b.waiting {
		if m.Data = nil; m.State == stats.QueuedReady {
			ready = append(ready, m)
		} else {
			s.blockers = append(s.blockers, m)
		}
	}
	atLimit := s.filter.Limit > 0 && s.progress.Matched+len(b.waiting) >= s.filter.Limit
	if dropped, err = s.drop(ctx, q, ready); err != nil || b.more && !atLimit {
		return dropped, err
	}
	for some := range slices.Chunk(s.blockers, maxBatchSize) {
		n, err := s.drop(ctx, q, some)
		if dropped += n; err != nil {
			return dropped, err
		}
	}
	s.blockers = nil
	return dropped, nil
}

// isOrdered reports whether the messages of a queue can have ordering keys.
func isOrdered(q queue) bool {
	_, hasEvents := q.(*eventQueue)
	d, isDispatched := q.(*dispatchedQueue)
	return hasEvents || isDispatched && d.name.family == wire.Keyed
}

// finishTimeout limits how long finishDrops continues after its caller has given up.
const finishTimeout = 10 * time.Second

// finishDrops does the work that drop has deferred. It outlasts ctx, because the messages have been counted as dropped
// and would otherwise run after the next takeover.
func (s *scan) finishDrops(caller context.Context) error {
	ctx, cancel := context.WithCancel(context.WithoutCancel(caller))
	defer cancel()
	defer context.AfterFunc(caller, func() {
		natsio.Sleep(ctx, finishTimeout)
		cancel()
	})()
	defer s.expediteUndos(ctx)
	return errors.Join(s.releaseHeld(ctx), s.removeWithdrawn(ctx), s.fenceDispatchers(ctx))
}

// timedMessage is a message that waits for a time.
type timedMessage struct {
	queue timedQueue
	Message
}

// expediteUndos ends the backoffs of the messages that have stayed for the undos of their jobs. If they moved any earlier,
// a purge would count them again downstream. After an error, the reconciler of package jobs does this.
func (s *scan) expediteUndos(ctx context.Context) {
	_ = writeConcurrently(ctx, s.NC, s.undoing, func(ctx context.Context, m timedMessage) error {
		_, err := m.queue.makeDue(ctx, m.Message)
		return err
	})
}

// cancelJobs cancels the jobs of messages, and returns the result for each by its sequence.
func (s *scan) cancelJobs(ctx context.Context, ms []Message) (reports map[uint64]jobstore.DropReport, err error) {
	var candidates []Message
	for _, m := range ms {
		if m.Header.Get(wire.HeaderID) != "" && m.Group == "" { // Only a sender that chose the ID can have started a job.
			candidates = append(candidates, m)
		}
	}
	if len(candidates) > maxConcurrentWrites {
		if _, err := s.streamInfo(ctx, wire.Jobs); errors.Is(err, natsio.ErrMissing) {
			return reports, nil
		}
	}
	reports = map[uint64]jobstore.DropReport{}
	began := s.Jobs.Now()
	var mu sync.Mutex
	return reports, writeConcurrently(ctx, s.NC, candidates, func(ctx context.Context, m Message) error {
		report, err := s.Jobs.ReportDrop(ctx, m.ID, m.Kind, m.Header, began)
		mu.Lock()
		defer mu.Unlock()
		reports[m.Seq] = report
		return err
	})
}

func sequencesOf(ms []Message) []uint64 {
	seqs := make([]uint64, len(ms))
	for i := range ms {
		seqs[i] = ms[i].Seq
	}
	return seqs
}

// deleteAll deletes messages one by one, and returns how many of them existed.
func deleteAll(ctx context.Context, nc *nats.Conn, stream string, seqs []uint64) (int, error) {
	return deleteTimed(ctx, nc, stream, seqs, nil)
}

// deleteTimed is deleteAll for messages that leave the stream when they are due. A message that is gone after an unanswered
// attempt counts as deleted only if it cannot have left in that way.
func deleteTimed(ctx context.Context, nc *nats.Conn, stream string, seqs []uint64, dueTimes map[uint64]time.Time) (int, error) {
	var n atomic.Int64
	err := flight.ForEach(maxConcurrentWrites, len(seqs), func(i int) error {
		certainly, possibly, err := write.DeleteWithRetries(ctx, nc, stream, seqs[i])
		due, isTimed := dueTimes[seqs[i]]
		mayHaveLeft := isTimed && !due.After(clock.Of(nc).Now())
		hasLostReply := possibly && !mayHaveLeft
		if certainly || hasLostReply {
			n.Add(1)
		}
		return err
	})
	return int(n.Load()), err
}

// purgeBefore removes the messages of a span before a sequence, which must not be 0.
func purgeBefore(ctx context.Context, nc *nats.Conn, in span, seq uint64) error {
	return natsio.Retry(ctx, nc, func(ctx context.Context) error {
		_, err := write.Purge(ctx, nc, in.stream, in.subject, seq)
		return err
	})
}

// writeConcurrently calls write for the values in about their order, with retries. It stops at the first error.
func writeConcurrently[T any](ctx context.Context, nc *nats.Conn, all []T, write func(context.Context, T) error) error {
	return flight.ForEach(maxConcurrentWrites, len(all), func(i int) error {
		return natsio.Retry(ctx, nc, func(ctx context.Context) error { return write(ctx, all[i]) })
	})
}
