package jobs

import (
	"context"
	"errors"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/jobrecord"
	"github.com/catga/catga-go/internal/outcome"
)

// repeatStart handles the start e of a job that exists. It changes nothing about the job, but the caller will rely on
// it: so it sends the job's own message if that may be missing, and keeps the first start from withdrawing the job. The
// error wraps ErrNotFound if it is too late for that.
func (s *store) repeatStart(ctx context.Context, j *record, e jobrecord.Start) error {
	s.reportRepeat(j, e)
	input := j.Input
	if j.HasDigest(e.Digest) { // The caller has the same message, so it can supply what the record has not kept.
		input = input.Or(e.Input)
	}
	if j.Lost && input.IsComplete() {
		return s.restartLostJob(ctx, j, input)
	}
	if !j.IsUntouched() || j.Replaying || j.Outbox && !j.Input.IsComplete() {
		return nil
	}
	hadMessage, err := s.ensureMessage(ctx, j, input)
	if hadMessage {
		return nil
	}
	// The reconciler sends a message that the record has kept, and any message may be stored although the queue is full.
	if err != nil && !j.Input.IsComplete() && !errors.Is(err, cluster.ErrFull) {
		return err
	}
	_, err = s.records.Update(ctx, j.ID, jobrecord.Confirm{Incarnation: j.Notes.Incarnation})
	if errors.Is(err, cluster.ErrFull) {
		return nil
	}
	return err
}

// reportRepeat logs a repeated start that is likely to be a mistake.
func (s *store) reportRepeat(j *record, e jobrecord.Start) {
	isOwn := j.Notes.Incarnation == e.Incarnation || e.Parent != "" && j.IsChildOf(e.Parent, e.ParentIncarnation)
	if !s.warnIfReused(j, e.Digest) && j.State.Ended() && !j.Lost && !isOwn && !e.Expected {
		s.warnOfEndedID(j)
	}
}

// ensureMessage sends the message of a job that has not run, unless that is known to exist or the reconciler can do it
// with less risk of a duplicate. hadMessage reports that the message is known to have existed before.
func (s *store) ensureMessage(ctx context.Context, j *record, input jobrecord.Input) (hadMessage bool, err error) {
	now := s.now()
	var m jobrecord.Message
	switch {
	case j.Due.After(now):
		if _, found, err := s.findDelayed(ctx, j); found || err != nil || !input.IsComplete() {
			return found, err
		}
		m = j.FirstMessage(input, now)
	case !input.IsComplete():
		return false, nil
	case j.CanRepeatFirstMessage(time.Since(j.Changed), now):
		m = j.FirstMessage(input, now)
	case j.Input.IsComplete():
		return false, nil
	default:
		m = j.SpareMessage(input, now)
	}
	err = s.sender().SendPrepared(ctx, m)
	if errors.Is(err, cluster.ErrDuplicate) {
		return true, nil
	}
	return false, err
}

// restartLostJob gives a message to a job that has failed for the lack of one.
func (s *store) restartLostJob(ctx context.Context, j *record, input jobrecord.Input) error {
	err := s.sender().SendPrepared(ctx, j.SpareMessage(input, s.now()))
	if errors.Is(err, cluster.ErrDuplicate) {
		err = nil
	}
	if err != nil {
		return err
	}
	// The message reopens the job in any case. This write lets Get and Result see that immediately.
	_, err = s.records.Update(ctx, j.ID, jobrecord.Reopen{Kind: j.Kind, Incarnation: j.Notes.Incarnation})
	return withOutcome(outcome.Unknown, err)
}
