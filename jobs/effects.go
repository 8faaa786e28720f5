package jobs

import (
	"context"
	"errors"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/outcome"
)

// performEffects does what follows from a record that a run or a caller has written: it fires timers and frees space.
// Sending the first message, replaying a dead letter and canceling children are the main work of the calls that cause
// them, so only the reconciler adds them: see RepeatEffects.
func (s *store) performEffects(ctx context.Context, j *record) error {
	effects := j.Effects()
	err := s.records.UpdateTimers(ctx, effects)
	if effects.ClosePages {
		err = errors.Join(err, s.records.ClosePages(ctx, j))
	}
	if effects.RemoveSlots {
		err = errors.Join(err, s.records.RemoveSlots(ctx, j))
	}
	return err
}

// performOrWarn is performEffects for a caller whose own work is complete.
func (s *store) performOrWarn(ctx context.Context, j *record) {
	if err := s.performEffects(ctx, j); err != nil {
		s.node.Config().Log.Warn("cannot clean up after a job; jobs that wait for it may resume late", "id", j.ID, "err", err)
	}
}

// RepeatEffects performs all effects of a record whose writer may have been interrupted. canSend says whether the
// server would still deduplicate the job's first message.
func (s *store) RepeatEffects(ctx context.Context, j *record, canSend bool) error {
	effects := j.Effects()
	errs := []error{s.records.UpdateTimers(ctx, effects)}
	if effects.Send && canSend && j.Input.IsComplete() && !j.Outbox {
		errs = append(errs, outcome.Ignore(s.repeatFirstMessage(ctx, j), ErrNotFound))
	}
	if effects.Replay != 0 {
		errs = append(errs, s.applyToDeadLetter(ctx, j, effects.Replay, s.node.DeadLetters().Replay))
	}
	if effects.DropLetter != 0 {
		errs = append(errs, s.applyToDeadLetter(ctx, j, effects.DropLetter, s.node.DeadLetters().Drop))
	}
	if effects.Expedite {
		errs = append(errs, s.expediteUndos(ctx, j))
	}
	if effects.RemoveSlots {
		errs = append(errs, s.records.RemoveSlots(ctx, j))
	}
	if effects.CancelChildren {
		errs = append(errs, s.cancelChildren(ctx, j))
	}
	return errors.Join(errs...)
}

// expediteUndos gets a message to a job that has turned to its undos while it had none on the way.
func (s *store) expediteUndos(ctx context.Context, j *record) error {
	if !j.Flow.Undo.InLetter {
		_, err := s.applyToDelayed(ctx, j, s.node.Queued().RunNow)
		return err
	}
	seq, err := s.searchDeadLetters(ctx, j, fromMillis(j.Created).Add(-jobrecord.MaxClockSkew), time.Time{})
	if seq == 0 || err != nil {
		return err
	}
	return outcome.Ignore(s.node.DeadLetters().Replay(ctx, seq), cluster.ErrNoDeadLetter)
}
