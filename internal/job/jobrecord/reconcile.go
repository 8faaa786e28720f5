package jobrecord

import (
	"cmp"
	"net/http"
	"time"
)

const (
	// SettleTime is how long the writer of a record gets to perform its effects before the reconciler repeats them.
	SettleTime = 15 * time.Second
	// RepeatWindow is for how long after a start the server is certain to deduplicate the job's first message.
	RepeatWindow = MinRetention - 20*time.Second

	// lostAfter is how long a job may be overdue before the reconciler looks for its message.
	lostAfter = time.Minute
	// lostAfterDoubt replaces it where the message can legitimately be out of sight for long.
	lostAfterDoubt = time.Hour
	// maxResends is how many messages a job gets that disappear without running it.
	maxResends = 3
	// extendInterval is how often the retention of an overdue job is extended. The rest of LongRetention is the margin
	// for a period without a reconciler.
	extendInterval = 7 * 24 * time.Hour
	// outcomeInterval replaces it for a job that may need the outcomes of others, which last for only FinalRetention.
	outcomeInterval = FinalRetention / 4
)

// IsUnsettled reports whether the reconciler has to look at the record if it stays unchanged.
func (r *Record) IsUnsettled() bool {
	return r.IsActive() || r.IsJob() && (r.State == Canceled || len(r.Notes.Waiters) > 0 || r.Letter != 0 || r.Flow.Queues != nil ||
		r.Notes.CancelChildren || r.Life.Stale != nil)
}

// CanRepeatFirstMessage reports whether the server would drop the first message as a duplicate if the job has it
// already. It does not deduplicate delayed messages. age is the time since the last write of the record.
func (r *Record) CanRepeatFirstMessage(age time.Duration, now time.Time) bool {
	return r.IsUntouched() && r.Due.IsZero() && r.Reopened == 0 && !r.Doubled &&
		(r.Input.Route != nil || r.Starter == tentative) && // The message of an earlier release has another ID.
		max(age, now.Sub(time.UnixMilli(r.Created))) < RepeatWindow
}

// TimeUntilOverdue returns how long an active job may stay unchanged before its message counts as missing, unless a queue
// holds it. The result is not positive if that time has passed.
func (r *Record) TimeUntilOverdue(age time.Duration, now time.Time) time.Duration {
	limit := lostAfter
	// A relay may be stalled. A backoff can pass on a node, and a wrong guess would fail a job that cannot be sent again.
	if r.Outbox || !r.canResend() && r.Attempt > 0 {
		limit = lostAfterDoubt
	}
	if r.Due.IsZero() {
		return limit - age
	}
	return max(limit-age, r.Due.Add(limit).Sub(now))
}

// MayNeedOutcomes reports whether an active job may have started or awaited other jobs.
func (r *Record) MayNeedOutcomes() bool {
	hasAwaited := r.Notes.Wait.Type == TypeJob || len(r.Flow.Any.Jobs) > 0
	return r.IsActive() && (hasAwaited || len(r.Children) > 0 || r.Notes.Paged)
}

// IsOutcomeAging reports whether a job has ended, and a quarter of its retention has passed.
func (r *Record) IsOutcomeAging(now time.Time) bool {
	return r.IsJob() && r.State.Ended() && now.Sub(r.Changed) > r.TTL(now)/4
}

// NeedsExtension reports whether it is time to extend the retention of an overdue job. The age of the record cannot decide
// that, because a signal or a push rewrites the record without its pages and earlier slots.
func (r *Record) NeedsExtension(now time.Time) bool {
	if r.MayNeedOutcomes() {
		return now.Sub(time.UnixMilli(max(r.Created, r.Extended))) > outcomeInterval
	}
	// All entries of the job last for at least LongRetention after each of these times.
	latest := max(r.Created, r.Life.Began.At, r.Notes.Wait.Since.UnixMilli(), r.Due.UnixMilli(), r.Extended)
	return now.Sub(time.UnixMilli(cmp.Or(latest, r.Changed.UnixMilli()))) > extendInterval
}

// Extend rewrites a record so that it does not expire. That job's message is still queued, for example during a pause, or
// such a job has yet to collect its outcome.
type Extend struct{}

func (Extend) apply(r *Record, now time.Time) error {
	if !r.IsJob() {
		return ErrNoChange
	}
	if r.State.Ended() {
		r.EndRevision = cmp.Or(r.EndRevision, r.Revision)
	}
	r.Extended = now.UnixMilli()
	return nil
}

// Touch rewrites the record of a job whose message is on a node, but has not reached the handler.
type Touch struct{ Incarnation string }

func (e Touch) apply(r *Record, _ time.Time) error {
	if r.State != Waiting || r.IsOtherIncarnation(e.Incarnation) {
		return ErrNoChange
	}
	return nil
}

// Lose records that an active job has no message, timer or dead letter. If the job is still waiting afterwards, it needs
// its [Record.SpareMessage]. Otherwise it has failed, but runs if its message turns up after all.
type Lose struct{}

func (Lose) apply(r *Record, _ time.Time) error {
	switch {
	case !r.IsActive():
		return ErrNoChange
	case !r.Input.IsComplete():
		r.fail(http.StatusInternalServerError, "the job's message is lost, and its input was not kept: "+
			"call Start again with the same ID and message")
		r.Lost = true
	case r.Resends >= maxResends:
		r.fail(http.StatusInternalServerError, "the job's message keeps disappearing without running it: "+
			"check for middleware that skips the handler, and for nodes that handle the kind with cluster.Handle")
		r.Lost = true
	default:
		r.pause(r.Due)
		r.Resends++
		r.Doubled = true
		r.Starter = ""
		r.Outbox = false
		r.Replaying = false
	}
	return nil
}
