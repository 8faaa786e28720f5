package jobs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/outcome"
)

const (
	// chunkSize is how many jobs share an atomic batch of records and one of messages.
	chunkSize = 500
	// concurrentChunks lets the records of one chunk be written together with the messages of another.
	concurrentChunks = 2
	// stallTimeout is how long a start has to take before its failure is blamed on NATS. The rest of its batch is then not
	// attempted, because each further start would take as long.
	stallTimeout = 15 * time.Second
)

var (
	errBatchStalled = errors.New("an earlier job of the batch has timed out")
	errKeyFailed    = errors.New("an earlier job with the same key has failed to start")
)

// BatchItem is one job of [StartBatch]. Its fields are the arguments of [Start].
type BatchItem struct {
	// ID identifies the job.
	ID string
	// To is the target. The default is [cluster.Any].
	To cluster.Target
	// Message is the input of the job.
	Message cluster.Message
	// Options apply to this job only, after those of the batch.
	Options []cluster.SendOption
}

// StartBatch calls [Start] for many jobs, whose writes share round trips and disk syncs. opts apply to all of them. In a
// job handler, the jobs become children.
//
// StartBatch is idempotent like Start, so after an error it is safe to repeat the whole batch. With [Reusable] or
// [Coalesce], a repeated start can add a run, so repeat only the items that have failed.
//
// A batch is not atomic: if one job fails to start, the others still do. They are enqueued in no particular order, except
// that those with the same [cluster.Key] or ID are started sequentially. After a failure, no further job with that key
// is started.
//
// If an ID, a target or an option is invalid or a message is nil, nothing is started and the error wraps
// [cluster.ErrNotDelivered]. Any other error wraps a [*cluster.BatchError], which holds the result of Start for each
// item. That is [cluster.ErrDuplicate] if the ID has a job with another message, or with [FailIfExists] any job. The error
// of the batch matches ErrDuplicate only if all other jobs have started.
func StartBatch(ctx context.Context, n *cluster.Node, items []BatchItem, opts ...cluster.SendOption) error {
	requests := make([]*startRequest, len(items))
	for i, item := range items {
		if item.To == nil {
			item.To = cluster.Any()
		}
		var err error
		requests[i], err = newStartRequest(ctx, item.ID, item.To, item.Message, slices.Concat(opts, item.Options))
		if err != nil {
			return fmt.Errorf("jobs: start batch: item %d: %w", i, outcome.NotDelivered(err))
		}
	}
	errs := storeOf(n).startAll(ctx, requests)
	if slices.ContainsFunc(errs, func(err error) bool { return err != nil }) {
		return fmt.Errorf("jobs: start batch: %w", &cluster.BatchError{Errors: errs})
	}
	return nil
}

// batch is the state of one call of StartBatch.
type batch struct {
	*store
	requests []*startRequest
	errs     []error
	// proceed is canceled when no further start may begin. Those that have begun keep the caller's context, so that their
	// outcomes do not become unknown.
	proceed context.Context
	stop    context.CancelCauseFunc
}

// startAll returns the result of each start.
func (s *store) startAll(ctx context.Context, requests []*startRequest) []error {
	b := &batch{store: s, requests: requests, errs: make([]error, len(requests))}
	b.proceed, b.stop = context.WithCancelCause(ctx)
	defer b.stop(nil)
	chunks := slices.Collect(slices.Chunk(groupSequential(requests), chunkSize))
	_ = flight.ForEach(concurrentChunks, len(chunks), func(n int) error {
		b.startSequences(ctx, chunks[n])
		return nil
	})
	return b.errs
}

// startSequences starts the first jobs of all sequences together, then the second ones, and so on.
func (b *batch) startSequences(ctx context.Context, sequences [][]int) {
	failedKeys := map[string]bool{}
	for position := 0; len(sequences) > 0; position++ {
		var round []int
		for _, sequence := range sequences {
			switch i := sequence[position]; {
			case b.proceed.Err() != nil:
				b.errs[i] = outcome.NotDelivered(outcome.Ended(b.proceed))
			case failedKeys[b.requests[i].event.Key]:
				b.errs[i] = outcome.NotDelivered(errKeyFailed)
			default:
				round = append(round, i)
			}
		}
		begin := time.Now()
		b.startTogether(ctx, round)
		for _, i := range round {
			if outcome.Ignore(b.errs[i], cluster.ErrDuplicate) == nil {
				continue
			}
			if key := b.requests[i].event.Key; key != "" {
				failedKeys[key] = true
			}
			if time.Since(begin) > stallTimeout {
				b.stop(errBatchStalled)
			}
		}
		sequences = slices.DeleteFunc(sequences, func(sequence []int) bool { return len(sequence) == position+1 })
	}
}

// batchedStart is a start whose writes are grouped with those of others.
type batchedStart struct {
	*preparedStart
	index   int     // in the batch
	record  *record // its revision is 0 unless the group has stored it
	lost    error   // why it is unknown whether the group has stored the record
	sendErr error   // the result for the message of a stored record
}

// startTogether starts the jobs with the given indexes, which are independent of each other.
func (b *batch) startTogether(ctx context.Context, indexes []int) {
	starts := make([]*batchedStart, len(indexes))
	_ = flight.ForEach(len(indexes), len(indexes), func(n int) error {
		i := indexes[n]
		req := b.requests[i]
		if req.mode != "" { // A run of a series depends on the pointer of that series.
			b.errs[i] = b.start(ctx, req)
			return nil
		}
		p, err := b.prepareStart(ctx, req)
		if err != nil {
			b.errs[i] = req.explainResult(err)
			return nil
		}
		first, _ := jobrecord.Apply(&record{}, p.event, b.now()) // An unused ID refuses no start.
		starts[n] = &batchedStart{preparedStart: p, index: i, record: first}
		return nil
	})
	starts = slices.DeleteFunc(starts, func(s *batchedStart) bool { return s == nil })
	b.createAndSendAll(ctx, starts)
	_ = flight.ForEach(len(starts), len(starts), func(n int) error {
		s := starts[n]
		b.errs[s.index] = b.requests[s.index].explainResult(s.finish(b.completeStart(s)))
		return nil
	})
}

// createAndSendAll makes one attempt to store all records, and then sends the messages of those that it has stored.
func (b *batch) createAndSendAll(ctx context.Context, starts []*batchedStart) {
	records := make([]*record, len(starts))
	for n, s := range starts {
		records[n] = s.record
	}
	created := make([]*batchedStart, 0, len(starts))
	messages := make([]jobrecord.Message, 0, len(starts))
	for n, attempt := range b.records.CreateAll(ctx, records) {
		s := starts[n]
		s.lost = attempt.Lost()
		if attempt.Seq != 0 {
			s.record.Stamp(&s.message)
			s.record.ShortenDelay(&s.message, b.now())
			created = append(created, s)
			messages = append(messages, s.message)
		}
	}
	for n, err := range b.router.SendAllPrepared(ctx, messages) {
		created[n].sendErr = err
	}
}

// completeStart does what createAndSendAll has left undone for one job, for example because an ID was in use.
func (b *batch) completeStart(s *batchedStart) (record, error) {
	if s.record.Revision != 0 {
		return b.settleSend(s.ctx, *s.record, s.sendErr)
	}
	j, err := b.createAndSend(s.ctx, s.event, s.message) // It recognizes its own record by the incarnation.
	isTaken := outcome.Ignore(err, jobrecord.ErrExists, jobrecord.ErrIDInUse, jobrecord.ErrIDReserved) == nil
	if s.lost != nil && !isTaken && !errors.Is(err, cluster.ErrUnknown) {
		return j, fmt.Errorf("%w: %w", cluster.ErrUnknown, withoutOutcome{err})
	}
	return j, err
}

// groupSequential partitions the indexes of requests into ascending sequences, so that those with the same key or ID are
// in the same one.
func groupSequential(requests []*startRequest) (sequences [][]int) {
	// This is a union-find in which the root of a set is its lowest index.
	parents := make([]int, len(requests))
	findRoot := func(i int) int {
		for parents[i] != i {
			parents[i] = parents[parents[i]]
			i = parents[i]
		}
		return i
	}
	join := func(i int, name string, firstUse map[string]int) {
		if first, ok := firstUse[name]; ok {
			a, b := findRoot(first), findRoot(i)
			parents[max(a, b)] = min(a, b)
		} else if name != "" {
			firstUse[name] = i
		}
	}
	ids, keys := make(map[string]int, len(requests)), map[string]int{}
	for i, req := range requests {
		parents[i] = i
		join(i, req.event.ID, ids)
		join(i, req.event.Key, keys)
	}
	byRoot := make([][]int, len(requests))
	for i := range requests {
		root := findRoot(i)
		byRoot[root] = append(byRoot[root], i)
	}
	return slices.DeleteFunc(byRoot, func(sequence []int) bool { return sequence == nil })
}
