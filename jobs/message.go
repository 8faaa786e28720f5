package jobs

import (
	"context"
	"errors"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/inspect/queued"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

// This file finds the queued message of a job.

const (
	// dropTimeout and maxScanned limit what a call spends on the search for a message.
	dropTimeout = 5 * time.Second
	maxScanned  = 2000
	// cursorMargin is how much earlier than its record a message may appear to be stored, by the clock of another server.
	cursorMargin = 50 * time.Millisecond
)

// queueOf returns a filter for the messages that wait in the same queue as the job's, as far as the record knows it.
func queueOf(j *record) cluster.QueuedFilter {
	f := cluster.QueuedFilter{Kind: j.Kind, Key: j.Key}
	if route := j.Input.Route; route != nil {
		f.Lane = route.Header.Get(wire.HeaderLane)
		if id, ok := route.To.ToNode(); ok && !route.To.IsChosen() {
			f.Node = id
		}
	}
	return f
}

// findFirst returns the first queued message that matches f.
func (s *store) findFirst(ctx context.Context, f cluster.QueuedFilter) (_ cluster.QueuedMessage, found bool, _ error) {
	f.Limit = 1
	for m, err := range s.node.Queued().Find(ctx, f) {
		return m, err == nil, err
	}
	return cluster.QueuedMessage{}, false, nil
}

// delayedFilter selects the message of a job that was started with a delay, while it is not due.
func delayedFilter(j *record) cluster.QueuedFilter {
	return cluster.QueuedFilter{Kind: j.Kind, ID: j.ID, State: cluster.QueuedDelayed, Cursor: queued.DelayedCursor}
}

// applyToDelayed applies do to the message of a job if it waits for a delay or a backoff, and reports whether it does.
func (s *store) applyToDelayed(ctx context.Context, j *record, do func(context.Context, string) error) (bool, error) {
	if j.Attempt == 0 { // It has neither failed nor snoozed, so no key or lane has to be searched.
		return s.applyToFirst(ctx, j, delayedFilter(j), do)
	}
	for _, state := range []cluster.QueuedState{cluster.QueuedRetrying, cluster.QueuedDelayed} {
		f := cluster.QueuedFilter{Kind: j.Kind, ID: j.ID, Key: j.Key, State: state}
		if found, err := s.applyToFirst(ctx, j, f, do); found || err != nil {
			return found, err
		}
	}
	return false, nil
}

// applyToFirst applies do to the first queued message of a job that matches f, and reports whether there is one.
func (s *store) applyToFirst(
	ctx context.Context, j *record, f cluster.QueuedFilter, do func(ctx context.Context, ref string) error,
) (found bool, err error) {
	m, found, err := s.findFirst(ctx, f)
	if found {
		err = s.unlessReplaced(ctx, j, func() error { return do(ctx, m.Ref) })
	}
	return found, outcome.Ignore(err, cluster.ErrNotQueued, cluster.ErrNotDelayed) // It has moved on in the meantime.
}

// unlessReplaced calls do unless a later job has the ID of j, to which a message that was just found may belong.
func (s *store) unlessReplaced(ctx context.Context, j *record, do func() error) error {
	current, err := s.records.Read(ctx, j.ID)
	if err != nil || isReplaced(j, &current) {
		return err
	}
	return do()
}

// isReplaced reports whether the current record of an ID belongs to a later job than j.
func isReplaced(j, current *record) bool {
	return current.IsOtherIncarnation(j.Notes.Incarnation) || current.Life.Renewals != j.Life.Renewals
}

// dropCanceledMessage removes the message or the dead letter of a job that has just been canceled, so that it neither
// counts as backlog nor blocks its key. before is the record that the cancellation has replaced. A message that is
// missed is acknowledged when its turn comes.
func (s *store) dropCanceledMessage(ctx context.Context, before, after *record) {
	ctx, cancel := context.WithTimeout(ctx, dropTimeout)
	defer cancel()
	var err error
	gone := false
	drop := func(ctx context.Context, ref string) error {
		err := s.node.Queued().Drop(ctx, ref)
		gone = err == nil && before.Resends == 0
		return err
	}
	switch {
	case before.IsRetryable():
		err = s.dropDeadLetter(ctx, before)
		gone = err == nil && !before.Lost
	case before.IsSuspended():
		gone = true // A timer cannot run a job that has no record.
	case before.State != jobrecord.Waiting:
	case before.IsUntouched() && before.Due.After(s.now()):
		_, err = s.applyToDelayed(ctx, before, drop)
	default:
		_, err = s.applyToQueued(ctx, before, drop)
	}
	if gone {
		s.acknowledgeCanceled(ctx, after)
	}
	if outcome.Ignore(err, errScanLimit) != nil && before.Key != "" {
		s.node.Config().Log.Warn("cannot drop the message of a canceled job, so its key may stay blocked until its next attempt",
			"id", before.ID, "key", before.Key, "err", err)
	}
}

// acknowledgeCanceled stores that the message of a canceled job is gone. That is worth a write only if the job counts as
// stopping because of the message, or if space may run out, because it allows the early removal of the job.
func (s *store) acknowledgeCanceled(ctx context.Context, j *record) {
	if j.Notes.Incarnation != "" && (j.Phase(s.now()) == jobrecord.PhaseStopping || !s.records.Space.IsRoomy(ctx)) {
		// After an error, the lease and the record expire.
		_, _ = s.records.UpdateFrom(ctx, j, jobrecord.Acknowledge{Incarnation: j.Notes.Incarnation})
	}
}

var errScanLimit = errors.New("the message is not where it was expected")

// applyToQueued applies do to the message of a job that is due or in a backoff, and reports whether it has found one.
func (s *store) applyToQueued(ctx context.Context, j *record, do func(ctx context.Context, ref string) error) (bool, error) {
	f := queueOf(j)
	f.ID = j.ID
	cursor, err := s.guessCursor(ctx, j)
	if err != nil {
		return false, err
	}
	f.Cursor = cursor
	for {
		search, stop := context.WithCancelCause(ctx)
		f.Progress = func(p cluster.QueuedProgress) {
			if p.Scanned > maxScanned {
				stop(errScanLimit)
			}
		}
		found, err := s.applyToFirst(search, j, f, do)
		stop(nil)
		// A key is blocked by a backoff that its dispatcher may not know yet.
		if found || err != nil || j.Key == "" || j.Attempt == 0 || !s.awaitSettling(ctx, j) {
			return found, err
		}
	}
}

// guessCursor returns a position at or shortly before the message of a job, which was stored right after its record. It
// is empty if the search has to begin at the head of the queues.
func (s *store) guessCursor(ctx context.Context, j *record) (string, error) {
	route := j.Input.Route
	if route == nil || !j.IsUntouched() {
		return "", nil
	}
	subject := s.names().DestinationSubject(route.To.Destination(j.Kind))
	stored := j.Changed
	if (j.Starter == "" || j.Extended != 0) && j.Created != 0 { // A repeated start or the reconciler has rewritten the record.
		stored = fromMillis(j.Created)
	}
	if !j.Due.IsZero() {
		stored = j.Due
	}
	since := stored.Add(-cursorMargin)
	byIncarnation := read.HeaderQuery{Subject: subject, Since: since, Name: wire.HeaderJob, Value: j.Notes.Incarnation, Limit: maxScanned}
	if seq := read.Locate(ctx, s.node.Conn(), s.names().StreamOf(subject), byIncarnation); seq != 0 {
		return queued.CursorBefore(s.names(), subject, seq), nil
	}
	if !j.Due.IsZero() || route.To != wire.AnyNode && route.To != wire.AnyLane {
		return "", nil
	}
	m, ok, err := read.Get(ctx, s.node.Conn(), s.names().StreamOf(subject), read.Query{StartTime: &since, NextBySubj: subject})
	if !ok {
		return "", err
	}
	return queued.CursorBefore(s.names(), subject, m.Seq), nil
}

// ExpediteUndos gets a message to a job that has turned to its undos while it had none on the way.
func (s *store) ExpediteUndos(ctx context.Context, j *record) error {
	if !j.Flow.Undo.InLetter {
		_, err := s.applyToDelayed(ctx, j, s.node.Queued().RunNow)
		return err
	}
	l, err := s.searchDeadLetters(ctx, j, fromMillis(j.Created).Add(-jobrecord.MaxClockSkew), time.Time{})
	if l.Seq == 0 || err != nil {
		return err
	}
	replay := func() error { return s.node.DeadLetters().Replay(ctx, l.Seq) }
	return outcome.Ignore(s.unlessReplaced(ctx, j, replay), cluster.ErrNoDeadLetter)
}
