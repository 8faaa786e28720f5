package jobs

import (
	"context"
	"fmt"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/job/jobstore"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

// ReplaceFailed is an option for [Start], [StartBatch] and [Pack] under which a failure frees the ID. A job that has failed
// or was canceled is replaced by a new one, while an unfinished or successful job stays. Of several concurrent calls, one
// replaces the job, and [FailIfExists] tells which. The option cannot be combined with [Coalesce] or [Reusable].
//
// The new job has the message, target and options of this call. The steps, signals and dead letter of the old job are
// removed, even if the start then fails; to resume that job instead, call [Retry]. Callers and jobs that were already
// waiting for it still get its outcome. The replacement of a canceled job can inherit its retention of 30 days.
//
// Start waits until a canceled handler has returned and any undos have run, for 30 seconds if ctx has no deadline, and then
// returns [cluster.ErrNotDelivered]. A packed job stays in its outbox meanwhile. If an undo has failed for good, Start
// returns an error until that job is repaired or deleted, and a packed job becomes a dead letter.
//
// A job handler replaces its own child only inside a [Step], because the code outside of steps runs again after every wait.
// Once it has awaited the child, it needs a new ID or [Continue].
func ReplaceFailed() cluster.SendOption {
	return replaceFailedOption{cluster.Header(wire.HeaderStartOnly, "replace failed")}
}

type replaceFailedOption struct{ cluster.SendOption }

// awaitLastRun returns the record under an ID once its job is neither stopping nor undoing.
func (s *store) awaitLastRun(ctx context.Context, id string) (record, error) {
	return s.awaitStop(ctx, id, (*record).IsUnsuccessful)
}

// awaitStop returns the record under an ID once its work has stopped, or isBlocking returns false for it.
func (s *store) awaitStop(ctx context.Context, id string, isBlocking func(*record) bool) (record, error) {
	ctx, cancel := jobstore.WithTimeout(ctx)
	defer cancel()
	polls := natsio.Retries{First: minPollPause, Max: maxPollPause}
	for {
		j, err := s.records.Read(ctx, id)
		if err != nil || !isBlocking(&j) || s.hasStopped(ctx, &j) {
			return j, err
		}
		if !polls.Wait(ctx) {
			return j, outcome.NotDelivered(fmt.Errorf("the previous run is still %s: %w", j.Phase(s.now()), outcome.Ended(ctx)))
		}
	}
}

// replaceJob makes one attempt to apply a replacement to the record under an ID, which may be empty. parent is the
// job that starts the new one, if any.
func (s *store) replaceJob(ctx context.Context, last *record, e jobrecord.Replacement, parent string) (record, error) {
	if last.IsJob() {
		if _, refusal := jobrecord.Apply(last, e, s.now()); refusal == nil {
			letter, err := s.retireJob(ctx, last, parent)
			if err != nil {
				return record{}, fmt.Errorf("replace the previous job: %w", err)
			}
			e = e.WithLetter(letter)
		}
	}
	c, err := s.records.TryUpdate(ctx, *last, e)
	if err == nil && last.IsRetryable() { // Until now, a retry could have needed its dead letter, steps and values.
		effects := last.DeletionEffects()
		effects.DropLetter = c.After.Letter
		s.records.PerformOrWarn(ctx, last, effects)
	}
	return c.After, err
}

// retireJob completes what an ended job still has to do, because the reconciler will not see its record again.
// It returns the sequence of the job's dead letter, or 0.
func (s *store) retireJob(ctx context.Context, last *record, parent string) (letter uint64, err error) {
	if err := s.preserveOutcome(ctx, last, parent); err != nil {
		return 0, err
	}
	effects := last.Effects()
	effects.CancelChildren = last.Notes.CancelChildren
	effects.DropLetter = last.Letter
	if err := s.records.Perform(ctx, last, effects); err != nil || !last.IsRetryable() {
		return 0, err
	}
	return s.findDeadLetter(ctx, last)
}
