package jobs

import (
	"context"
	"errors"
)

// performEffects does what follows from a record that a run or a caller has written: it fires timers and closes pages.
// Sending the first message, replaying a dead letter and canceling children are the main work of the calls that cause
// them, so only the reconciler adds them: see repeatEffects.
func (s *store) performEffects(ctx context.Context, j *record) error {
	effects := j.Effects()
	err := s.records.UpdateTimers(ctx, effects)
	if effects.ClosePages {
		err = errors.Join(err, s.closePages(ctx, j))
	}
	return err
}

// performOrWarn is performEffects for a caller whose own work is complete.
func (s *store) performOrWarn(ctx context.Context, j *record) {
	if err := s.performEffects(ctx, j); err != nil {
		s.node.Config().Log.Warn("cannot clean up after a job; jobs that wait for it may resume late", "id", j.ID, "err", err)
	}
}

// repeatEffects performs all effects of a record whose writer may have been interrupted. canSend says whether the
// server would still deduplicate the job's first message.
func (s *store) repeatEffects(ctx context.Context, j *record, canSend bool) error {
	effects := j.Effects()
	errs := []error{s.records.UpdateTimers(ctx, effects)}
	if effects.Send && canSend && j.Input.IsComplete() && !j.Outbox {
		errs = append(errs, ignoreErrors(s.repeatFirstMessage(ctx, j, j.Input), ErrNotFound))
	}
	if effects.Replay != 0 {
		errs = append(errs, s.applyToDeadLetter(ctx, j, effects.Replay, s.node.DeadLetters().Replay))
	}
	if effects.DropLetter != 0 {
		errs = append(errs, s.applyToDeadLetter(ctx, j, effects.DropLetter, s.node.DeadLetters().Drop))
	}
	if effects.CancelChildren {
		errs = append(errs, s.cancelChildren(ctx, j))
	}
	return errors.Join(errs...)
}

// ignoreErrors returns err unless it wraps one of the others.
func ignoreErrors(err error, ignored ...error) error {
	for _, target := range ignored {
		if errors.Is(err, target) {
			return nil
		}
	}
	return err
}
