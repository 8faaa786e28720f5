package queued

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/catga/catga-go/internal/inspect/waiting"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/policy/flow"
	"github.com/catga/catga-go/internal/wire"
)

// Dispatchers reaches the dispatcher of a queue, which alone knows the state of its messages. A queue is named by the
// subject under which its messages are stored.
type Dispatchers interface {
	// ListWaiting returns the first waiting messages that match q.
	ListWaiting(ctx context.Context, subject string, q waiting.Query) (waiting.Listing, error)
	// Withdraw takes messages out of their queue. The caller removes them from the stream.
	Withdraw(ctx context.Context, subject string, seqs []uint64) (Withdrawal, error)
	// Abandon tells the workers that messages have left the stream, so that they neither wait for a permit to run them
	// nor run a copy that they have read ahead.
	Abandon(ctx context.Context, subject string, seqs []uint64)
	// EndBackoff makes a message eligible, and returns false if it is not in a backoff.
	EndBackoff(ctx context.Context, subject string, seq uint64) (bool, error)
}

// Withdrawal is the result of [Dispatchers.Withdraw].
type Withdrawal struct {
	// Withdrawn lists the messages that the dispatcher treats as done.
	Withdrawn []uint64 `json:"withdrawn,omitempty"`
	// Remaining lists those that can start until they have left the stream, because they are on their way to a worker
	// or there is no dispatcher.
	Remaining []uint64 `json:"remaining,omitempty"`
	// Keep is a sequence before which all messages are done.
	Keep uint64 `json:"keep,omitempty"`
}

// dispatchedQueue is a key partition, or the lanes of a kind.
type dispatchedQueue struct {
	*scan
	span
	name      queueName
	withdrawn []withdrawnMessage
}

// withdrawnMessage is a dropped message that is still in the stream.
type withdrawnMessage struct {
	seq  uint64
	lane flow.Hash
}

func (s *scan) openDispatched(ctx context.Context, name queueName) (queue, error) {
	stream := wire.Keys
	if name.family == wire.LaneQueue {
		stream = wire.Lanes
	}
	info, err := s.streamInfo(ctx, stream)
	if err != nil {
		return nil, err
	}
	in := span{info.Config.Name, s.Cluster.Subject(name.family, name.part), info.State.LastSeq}
	return &dispatchedQueue{scan: s, span: in, name: name}, nil
}

func (q *dispatchedQueue) read(ctx context.Context, after uint64, size int) (batch, error) {
	f := &q.filter
	listing, err := q.Dispatchers.ListWaiting(ctx, q.subject,
		waiting.Query{After: after, Limit: size, Kind: f.Kind, Key: []byte(f.Key + f.Lane), State: f.State})
	if err != nil {
		return batch{}, err
	}
	b := batch{last: listing.Last, more: listing.Last > 0 && listing.Last < q.end}
	entries, seqs := map[uint64]waiting.Entry{}, []uint64(nil)
	for _, e := range listing.Entries {
		if e.Seq <= q.end {
			entries[e.Seq], seqs, b.last = e, append(seqs, e.Seq), max(b.last, e.Seq)
		}
	}
	all, rest, err := q.fetchAll(ctx, q.span, seqs)
	if b.scanned = len(all); len(rest) > 0 {
		b.last, b.more = rest[0]-1, true
	}
	for _, stored := range all {
		m := q.Decode(stored, stored.Subject)
		m.setState(entries[stored.Seq])
		b.waiting = append(b.waiting, m)
	}
	return b, err
}

func (q *dispatchedQueue) remove(ctx context.Context, ms []Message) (int, error) {
	w, err := q.withdraw(ctx, sequencesOf(ms))
	if err != nil {
		return 0, err
	}
	if len(q.withdrawn) == 0 {
		q.withdrawing = append(q.withdrawing, q)
	}
	slices.Sort(w.Withdrawn)
	for _, m := range ms {
		if _, ok := slices.BinarySearch(w.Withdrawn, m.Seq); ok {
			q.withdrawn = append(q.withdrawn, withdrawnMessage{m.Seq, flow.HashOf(m.Lane)})
		}
	}
	n, err := deleteAll(ctx, q.NC, q.stream, w.Remaining)
	n += len(w.Withdrawn)
	if err == nil && len(w.Remaining) > 0 {
		q.Dispatchers.Abandon(ctx, q.subject, w.Remaining)
	}
	// A worker that has paused the kind refuses a message without noticing that it is gone, so it would block its key.
	for i := 0; i < 3 && err == nil && w.Keep > 0 && len(w.Remaining) > 0 && natsio.Sleep(ctx, refusalWait); i++ {
		w, err = q.withdraw(ctx, w.Remaining)
	}
	return n, err
}

// refusalWait is about how long a worker takes to refuse a message of a paused kind.
const refusalWait = 10 * time.Millisecond

func (q *dispatchedQueue) withdraw(ctx context.Context, seqs []uint64) (w Withdrawal, err error) {
	err = natsio.Retry(ctx, nil, func(ctx context.Context) error {
		w, err = q.Dispatchers.Withdraw(ctx, q.subject, seqs)
		return err
	})
	return w, err
}

// cleanupGrace is how long removeWithdrawn waits for a checkpoint, or for running messages that are in the way of a
// purge.
const cleanupGrace = time.Second

// removeWithdrawn makes sure that no later dispatcher runs the withdrawn messages. It comes last, because by then a
// purge or a checkpoint can usually replace their deletes.
func (s *scan) removeWithdrawn(ctx context.Context) error {
	deadline := time.Now().Add(cleanupGrace)
	for _, q := range s.withdrawing {
		slices.SortFunc(q.withdrawn, func(a, b withdrawnMessage) int { return cmp.Compare(a.seq, b.seq) })
		for len(q.withdrawn) > maxConcurrentWrites {
			if err := q.removeInBulk(ctx); err != nil {
				return err
			}
			if len(q.withdrawn) < firstBatchSize || time.Now().After(deadline) || !natsio.Sleep(ctx, cleanupGrace/20) {
				break
			}
		}
		seqs := make([]uint64, len(q.withdrawn))
		for i, m := range q.withdrawn {
			seqs[i] = m.seq
		}
		if _, err := deleteAll(ctx, s.NC, q.stream, seqs); err != nil {
			return err
		}
		q.withdrawn = nil
	}
	return nil
}

// removeInBulk purges the withdrawn messages that precede all unfinished ones. It also forgets those that the checkpoint
// of their lane records as finished, which the dispatcher removes in time.
func (q *dispatchedQueue) removeInBulk(ctx context.Context) error {
	w, err := q.withdraw(ctx, nil)
	if err == nil && w.Keep > q.withdrawn[0].seq {
		err = purgeBefore(ctx, q.NC, q.span, w.Keep)
	}
	var progress flow.Progress // The zero value has every message as unfinished.
	if err == nil && q.name.family == wire.LaneQueue {
		err = natsio.Retry(ctx, q.NC, func(ctx context.Context) (err error) {
			progress, err = flow.ReadProgress(ctx, q.NC, q.Cluster, q.name.part)
			return err
		})
	}
	if err == nil {
		q.withdrawn = slices.DeleteFunc(q.withdrawn, func(m withdrawnMessage) bool {
			return m.seq < w.Keep || !progress.IsUnfinished(m.seq, m.lane)
		})
	}
	return err
}

func (q *dispatchedQueue) makeDue(ctx context.Context, m Message) (ok bool, err error) {
	var noDispatcher error // Retrying cannot help.
	err = natsio.Retry(ctx, nil, func(ctx context.Context) error {
		if ok, err = q.Dispatchers.EndBackoff(ctx, q.subject, m.Seq); errors.Is(err, outcome.ErrNoHandler) {
			noDispatcher, err = err, nil
		}
		return err
	})
	return ok, errors.Join(err, noDispatcher)
}

// maxSingleReads bounds the round trips of one batch.
const maxSingleReads = 128

// fetchAll reads the messages with the given ascending sequences, and skips those that are gone. It stops at the limits
// of a batch, and returns the sequences that it has not reached.
func (s *scan) fetchAll(ctx context.Context, in span, seqs []uint64) (found []read.Message, rest []uint64, err error) {
	size, dense := 0, true
	for reads := 0; len(seqs) > 0 && size < maxBatchBytes && reads < maxSingleReads; reads++ {
		n := 1
		if dense {
			n = len(seqs)
		}
		all, err := s.readSpan(ctx, in, seqs[0]-1, n)
		if err != nil || len(all) == 0 {
			return found, nil, err
		}
		before := len(found)
		for _, m := range all {
			i, wanted := slices.BinarySearch(seqs, m.Seq)
			if wanted {
				found, size, i = append(found, m), size+len(m.Data), i+1
			}
			seqs = seqs[i:]
		}
		dense = dense && 8*(len(found)-before) >= len(all) // A single read costs about as much as 8 messages of a page.
	}
	return found, seqs, nil
}
