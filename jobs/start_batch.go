package jobs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/outcome"
)

const (
	// maxConcurrentStarts lets one group of records and one of messages be written at a time, while the next ones fill.
	maxConcurrentStarts = 1000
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
// item. With [FailIfExists], that is [cluster.ErrDuplicate] for the jobs that exist. The error of the batch matches
// ErrDuplicate only if all other jobs have started.
func StartBatch(ctx context.Context, n *cluster.Node, items []BatchItem, opts ...cluster.SendOption) error {
	requests := make([]*startRequest, len(items))
	for i, item := range items {
		if item.To == nil {
			item.To = cluster.Any()
		}
		var err error
		if requests[i], err = newStartRequest(item.ID, item.To, item.Message, slices.Concat(opts, item.Options)); err != nil {
			return fmt.Errorf("jobs: start batch: item %d: %w", i, outcome.NotDelivered(err))
		}
	}
	errs := storeOf(n).startAll(ctx, requests)
	if slices.ContainsFunc(errs, func(err error) bool { return err != nil }) {
		return fmt.Errorf("jobs: start batch: %w", &cluster.BatchError{Errors: errs})
	}
	return nil
}

// startAll returns the result of each start. It only makes them concurrent: the writes of any concurrent starts are
// grouped by the stores of records and messages.
func (s *store) startAll(ctx context.Context, requests []*startRequest) []error {
	// Starts that have begun keep ctx, so that their outcomes do not become unknown.
	proceed, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	errs := make([]error, len(requests))
	sequences := groupSequential(requests)
	_ = flight.ForEach(maxConcurrentStarts, len(sequences), func(n int) error {
		var failedKeys []string
		for _, i := range sequences[n] {
			key, begin := requests[i].event.Key, time.Now()
			switch {
			case proceed.Err() != nil:
				errs[i] = outcome.NotDelivered(outcome.Ended(proceed))
				continue
			case slices.Contains(failedKeys, key):
				errs[i] = outcome.NotDelivered(errKeyFailed)
				continue
			}
			errs[i] = s.start(ctx, requests[i])
			if errs[i] == nil || errors.Is(errs[i], cluster.ErrDuplicate) {
				continue
			}
			if key != "" {
				failedKeys = append(failedKeys, key)
			}
			if time.Since(begin) > stallTimeout {
				stop(errBatchStalled)
			}
		}
		return nil
	})
	return errs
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
