package jobs

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/outcome"
)

// A process can crash after Start has stored the record, and before it has sent the message. A repeated Start of a job
// that has not run therefore searches the queue, and sends the message if it is missing. In a long backlog, the search
// gives up. The reconciler can then send the message if the record has the input. Otherwise Start sends a second one. The
// job still runs once, because the record lets only one of the two messages start the handler.

// transitTime is how long a message that no search finds may take to appear in a queue or in the record of its job. It
// exceeds markRunningDelay.
const transitTime = 500 * time.Millisecond

// repeatStart handles the start e of a job that exists. It changes nothing about the job, but the caller will rely on
// it: so it sends the job's own message if that may be missing, and keeps the first start from withdrawing the job. The
// error wraps ErrNotFound if it is too late for that.
func (s *store) repeatStart(ctx context.Context, j *record, e jobrecord.Start) error {
	s.reportRepeat(j, e)
	if j.ID != e.ID { // j is a run of a series, so its message has preceded its record.
		return nil
	}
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
	switch err := s.ensureMessage(ctx, j, input); {
	case errors.Is(err, cluster.ErrNotDelivered):
		return fmt.Errorf("%w: the job is stored, but its message is not yet: %w", cluster.ErrUnknown, withoutOutcome{err})
	case err != nil:
		return outcome.Unknown(err)
	}
	// A message that exists need not be that of the first start, so only the record can keep that from withdrawing.
	return withOutcome(outcome.Unknown, outcome.Ignore(s.confirmJob(ctx, j), cluster.ErrFull))
}

// withoutOutcome matches the cause of a refused send, but not ErrNotDelivered, which would deny that the job exists.
type withoutOutcome struct{ error }

// Is implements [errors.Is].
func (e withoutOutcome) Is(target error) bool {
	return !errors.Is(target, cluster.ErrNotDelivered) && errors.Is(e.error, target)
}

// confirmJob keeps the first start of a job from withdrawing it. It performs no I/O if j shows that this cannot happen.
func (s *store) confirmJob(ctx context.Context, j *record) error {
	_, err := s.records.UpdateFrom(ctx, j, jobrecord.Confirm{Incarnation: j.Notes.Incarnation})
	return err
}

// reportRepeat logs a repeated start that runs nothing, although its caller may expect a run.
func (s *store) reportRepeat(j *record, e jobrecord.Start) {
	isOwn := j.Notes.Incarnation == e.Incarnation || e.Parent != "" && j.IsChildOf(e.Parent, e.ParentIncarnation)
	isExplained := e.Expected || e.ConflictsWith(j) || e.IsRedelivery(j) // The caller gets an error, or is a handler that runs again.
	if j.StartedBy == "" && e.IsRedelivery(j) && e.ConflictsWith(j) {    // Nothing says which handler has started the job.
		s.warnIfShared(j, e.Digest)
	}
	isResumed := j.Lost && j.ID == e.ID && j.HasDigest(e.Digest) // The same message resumes a lost job.
	hasFailed := j.IsUnsuccessful() && !e.ReplacesFailed && !isResumed
	if (hasFailed || j.State == jobrecord.Done) && !isOwn && !isExplained {
		s.warnOfEndedID(j)
	}
}

// ensureMessage sends the message of a job that has not run, unless the job has one.
func (s *store) ensureMessage(ctx context.Context, j *record, input jobrecord.Input) error {
	switch now := s.now(); {
	case !input.IsComplete():
		return nil
	case j.CanRepeatFirstMessage(s.since(j.Changed), now):
		err := outcome.Ignore(s.resendFirstMessage(ctx, j, input), cluster.ErrDuplicate)
		if errors.Is(err, cluster.ErrFull) { // A full queue can refuse a duplicate too.
			if found, _ := s.hasFirstMessage(ctx, j, input); found {
				return nil
			}
		}
		return err
	case j.Due.After(now.Add(transitTime)):
		if _, found, err := s.findFirst(ctx, delayedFilter(j)); found || err != nil {
			return err
		}
		return s.sendAnotherMessage(ctx, j, func(j *record) jobrecord.Message { return j.FirstMessage(input, s.now()) })
	case j.Outbox: // The relay still holds the message, or has sent it.
		return nil
	}
	return s.ensureDueMessage(ctx, j, input)
}

// ensureDueMessage is ensureMessage for a job that is due, and whose message the server would not deduplicate.
func (s *store) ensureDueMessage(ctx context.Context, j *record, input jobrecord.Input) error {
	if found, err := s.hasFirstMessage(ctx, j, input); found || err != nil {
		return err
	}
	// The message may have just been delivered. A run that reads this write claims the job before it calls the handler, and
	// an earlier one stores that it is running during the pause. So a second message does not run beside either.
	doubled := jobrecord.Confirm{Incarnation: j.Notes.Incarnation, Doubled: true}
	begin := time.Now()
	if c, err := s.records.Update(ctx, j.ID, doubled); err != nil || !c.After.IsUntouched() && !c.After.Lost {
		return err
	}
	if !natsio.Sleep(ctx, transitTime+min(2*time.Since(begin), natsio.RequestTimeout)) {
		return outcome.Ended(ctx)
	}
	if found, err := s.hasFirstMessage(ctx, j, input); found || err != nil {
		return err
	}
	return s.sendAnotherMessage(ctx, j, func(j *record) jobrecord.Message { return j.SpareMessage(input, s.now()) })
}

// hasFirstMessage reports whether a search of bounded cost finds the message of a job that has not run.
func (s *store) hasFirstMessage(ctx context.Context, j *record, input jobrecord.Input) (bool, error) {
	if !j.Due.IsZero() { // It may not be due by the server's clock.
		if _, found, err := s.findFirst(ctx, delayedFilter(j)); found || err != nil {
			return found, err
		}
	}
	found, err := s.searchFirstMessage(ctx, j, input)
	if errors.Is(err, errScanLimit) { // Repeats must not double a long backlog. The reconciler can resend a kept input.
		return j.Input.IsComplete(), nil
	}
	return found, err
}

// searchFirstMessage reports whether the queues hold a due message of the job. It can return errScanLimit.
func (s *store) searchFirstMessage(ctx context.Context, j *record, input jobrecord.Input) (bool, error) {
	routed := *j
	routed.Input = input
	return s.applyToQueued(ctx, &routed, func(context.Context, string) error { return nil })
}

// resendFirstMessage sends the first message of a recent job, or returns ErrDuplicate if the job has it already.
func (s *store) resendFirstMessage(ctx context.Context, j *record, input jobrecord.Input) error {
	if s.hasForgottenMessage(ctx, j, input) {
		return cluster.ErrDuplicate
	}
	return s.router.SendPrepared(ctx, j.FirstMessage(input, s.now()))
}

// RepeatFirstMessage sends the message that a record has kept, unless the job has it already.
func (s *store) RepeatFirstMessage(ctx context.Context, j *record) error {
	err := s.resendFirstMessage(ctx, j, j.Input)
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
	return outcome.Ignore(s.router.SendPrepared(ctx, message(&c.After)), cluster.ErrDuplicate)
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
