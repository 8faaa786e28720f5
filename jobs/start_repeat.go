package jobs

import (
	"context"
	"errors"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/job/jobrecord"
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
	// The reconciler sends a message that the record has kept, and any message may be stored although the queue is full.
	if err := s.ensureMessage(ctx, j, input); err != nil && !j.Input.IsComplete() && !errors.Is(err, cluster.ErrFull) {
		return err
	}
	// A message that exists need not be that of the first start, so only the record can keep that from withdrawing.
	return withOutcome(outcome.Unknown, outcome.Ignore(s.confirmJob(ctx, j), cluster.ErrFull))
}

// confirmJob keeps the first start of a job from withdrawing it. It performs no I/O if j shows that this cannot happen.
func (s *store) confirmJob(ctx context.Context, j *record) error {
	_, err := s.records.UpdateFrom(ctx, j, jobrecord.Confirm{Incarnation: j.Notes.Incarnation})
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
// with less risk of a duplicate.
func (s *store) ensureMessage(ctx context.Context, j *record, input jobrecord.Input) error {
	now := s.now()
	if j.Due.After(now) {
		if _, found, err := s.findFirst(ctx, delayedFilter(j)); found || err != nil {
			return err
		}
	}
	switch {
	case !input.IsComplete():
	case j.CanRepeatFirstMessage(time.Since(j.Changed), now):
		return outcome.Ignore(s.sender().SendPrepared(ctx, j.FirstMessage(input, now)), cluster.ErrDuplicate)
	case j.Due.After(now):
		return s.sendAnotherMessage(ctx, j, func(j *record) jobrecord.Message { return j.FirstMessage(input, now) })
	case !j.Input.IsComplete():
		return s.sendAnotherMessage(ctx, j, func(j *record) jobrecord.Message { return j.SpareMessage(input, now) })
	}
	return nil
}

// RepeatFirstMessage sends the message that a record has kept. The server drops it if the job has it already.
func (s *store) RepeatFirstMessage(ctx context.Context, j *record) error {
	err := s.sender().SendPrepared(ctx, j.FirstMessage(j.Input, s.now()))
	if err == nil {
		err = s.confirmJob(ctx, j)
	}
	return outcome.Ignore(err, cluster.ErrDuplicate, ErrNotFound)
}

// sendAnotherMessage sends a message to a job that may have one, after warning its runs of that.
func (s *store) sendAnotherMessage(ctx context.Context, j *record, message func(*record) jobrecord.Message) error {
	c, err := s.records.Update(ctx, j.ID, jobrecord.Confirm{Incarnation: j.Notes.Incarnation, Doubled: true})
	if err != nil || !c.After.IsUntouched() && !c.After.Lost {
		return err
	}
	return outcome.Ignore(s.sender().SendPrepared(ctx, message(&c.After)), cluster.ErrDuplicate)
}

// restartLostJob gives a message to a job that has failed for the lack of one.
func (s *store) restartLostJob(ctx context.Context, j *record, input jobrecord.Input) error {
	err := s.sendAnotherMessage(ctx, j, func(j *record) jobrecord.Message { return j.SpareMessage(input, s.now()) })
	if err != nil {
		return err
	}
	// The message reopens the job in any case. This write lets Get and Result see that immediately.
	_, err = s.records.Update(ctx, j.ID, jobrecord.Reopen{Kind: j.Kind, Incarnation: j.Notes.Incarnation})
	return withOutcome(outcome.Unknown, err)
}
