package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/outcome"
)

// SkipUndo gives up on an undo that cannot succeed, so its effect stays until you reverse it by other means. name is one
// of [Detail.Undos], usually [Detail.FailingUndo]. The job must be running its undos, or have failed in one of them.
//
// The job resumes immediately with its other undos, and then ends as failed or canceled, as it would have anyway. Its
// timeline records the skip. If an attempt is running, its context is canceled, and any other undo that this interrupts
// runs again.
//
// The dead letter of a failed undo cannot be dropped until the undo is skipped or the job is deleted.
//
// The error wraps [ErrNotFound] if no job has this ID. Its [cluster.HTTPStatus] is 409 if the job has no such undo left,
// if its undos have not begun, or if its dead letter was dropped. SkipUndo is idempotent: after any other error, call it again.
func SkipUndo(ctx context.Context, n *cluster.Node, id, name string) error {
	s := storeOf(n)
	return opError("skip undo", withJob(ctx, id, s.findUndoingJob, func(j record) error { return s.skipUndo(ctx, j, stepKey(name)) }))
}

// findUndoingJob is findJob, but prefers the run of a series whose undos keep the next one waiting.
func (s *store) findUndoingJob(ctx context.Context, id string) (record, error) {
	j, err := s.records.Read(ctx, id)
	if err == nil && j.IsPointer() {
		j, err = s.readRun(ctx, j.Series.Current)
	}
	if err != nil || j.IsUndoing() {
		return j, err
	}
	return s.findJob(ctx, id)
}

func (s *store) skipUndo(ctx context.Context, j record, key string) error {
	if !j.HasSkipped(key) && j.Allows(jobrecord.ActionSkipUndo, s.now()) {
		if err := s.checkSkippable(ctx, &j, key); err != nil {
			return err
		}
	}
	c, err := s.records.TryUpdate(ctx, j, jobrecord.SkipUndo{Key: key, Step: undonePrefix + key})
	if err != nil || j.State == jobrecord.Running { // A run that loses its job has its message redelivered.
		return err
	}
	if err := s.resumeUndos(ctx, &c.After); err != nil {
		return outcome.Unknown(fmt.Errorf("the undo is skipped, but the job may not have resumed: %w", err))
	}
	return nil
}

// checkSkippable checks what the record alone does not tell: that the undo is pending, and that the job can resume.
func (s *store) checkSkippable(ctx context.Context, j *record, key string) error {
	all, err := s.records.ReadCheckpoints(ctx, j)
	if err != nil {
		return err
	}
	if pending := listPendingUndos(j, all.Steps); !slices.Contains(pending, key) {
		return fmt.Errorf("%w: %.200q is not among the undos that the job has left: [%.1000s]",
			jobrecord.ErrNotSkippable, key, strings.Join(pending, ", "))
	}
	seq, err := s.findDeadLetter(ctx, j)
	if err == nil && seq == 0 && j.NeedsDeadLetter() {
		// The letter is also missing if somebody has just replayed it.
		return cmp.Or(s.records.Confirm(ctx, j), fmt.Errorf("%w: %s", jobrecord.ErrNotSkippable, noDeadLetter))
	}
	return err
}

// resumeUndos ends the backoff of a job or replays its dead letter, unless it is about to run anyway.
func (s *store) resumeUndos(ctx context.Context, j *record) error {
	if err := s.retryJob(ctx, j); !errors.Is(err, ErrNotRetryable) {
		return err
	}
	// After a last attempt, the message may have been on its way to the dead letters.
	current, err := s.records.Read(ctx, j.ID)
	if err != nil || !current.IsRetryable() || current.Mark() != j.Mark() {
		return err
	}
	return outcome.Ignore(s.retryJob(ctx, &current), ErrNotRetryable)
}
