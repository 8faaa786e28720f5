package jobrecord

import (
	"cmp"
	"net/http"
	"time"
)

// Cancel cancels a job. Its non-zero fields restrict which job: any other one counts as not found.
type Cancel struct {
	Kind, Incarnation string
	// Parent selects a child, which is also canceled if it has failed and could be retried.
	Parent, ParentIncarnation string
	// Matches selects the jobs for which it returns true.
	Matches func(*Record) bool

	WithChildren bool
	Reason       string
}

func (e Cancel) apply(r *Record, now time.Time) error {
	switch {
	case !r.IsJob(), !e.selects(r):
		return ErrNotFound
	case !r.Allows(ActionCancel, now) && (e.Parent == "" || r.Phase(now) != PhaseFailed):
		return r.Refuse(ActionCancel, now)
	case r.State == Canceled, r.IsUndoing():
		if r.Notes.CancelChildren || !e.WithChildren {
			return ErrNoChange
		}
	case r.owesUndos() && r.IsActive():
		r.turnBack(Canceled, 0, e.Reason, now)
	default:
		r.beginStopping(now)
		r.Code = 0
		r.Error = cmp.Or(e.Reason, r.Error)
	}
	r.Notes.CancelChildren = e.WithChildren
	return nil
}

func (e Cancel) selects(r *Record) bool {
	return (e.Kind == "" || r.Kind == e.Kind) &&
		!r.IsOtherIncarnation(e.Incarnation) &&
		(e.Parent == "" || r.IsChildOf(e.Parent, e.ParentIncarnation)) &&
		(e.Matches == nil || e.Matches(r))
}

// DeadLetter fails a job because its message becomes a dead letter. If it is refused with [ErrLeftover], nobody could
// replay that letter, so the message is dropped instead.
type DeadLetter struct {
	ID, Kind, Incarnation string
	Attempt               int
	Code                  int // at least 500
	Error                 string
	// Busy says that the run which the record names is known to be alive.
	Busy bool
	// IsJob says that the message is known to be a job, so that it gets a record if it has none.
	IsJob bool
}

func (e DeadLetter) apply(r *Record, now time.Time) error {
	switch {
	case r.State == "" && !e.IsJob:
		return ErrNoChange
	case r.State == "" && r.Tombstone && e.Incarnation != "":
		return ErrLeftover
	case r.State == "":
		*r = Record{ID: e.ID, Kind: e.Kind, Keep: r.Keep, Created: now.UnixMilli(), Notes: Notes{Incarnation: e.Incarnation}}
	case r.Kind != e.Kind:
		return ErrNoChange
	case r.IsOtherIncarnation(e.Incarnation), r.State == Canceled:
		return ErrLeftover
	case r.State.Ended() && !r.Lost:
		return ErrNoChange
	case e.Busy:
		return ErrRunning
	}
	if r.Replaying { // The letter may still be the job's only one, so it must not be dropped.
		r.Letter = 0
	}
	code := max(e.Code, http.StatusInternalServerError)
	r.Attempt = max(r.Attempt, e.Attempt)
	if r.owesUndos() {
		r.turnBack(Failed, code, e.Error, now)
	}
	r.fail(code, e.Error)
	if r.IsUndoing() && !r.Flow.Undo.Begun { // The undos have not had any attempt yet.
		r.pause(time.Time{})
		r.Code = 0
		r.Flow.Undo.InLetter = true
	}
	return nil
}

// Reopen makes a failed job wait again, because its dead letter is about to be replayed. Without a Letter, it is a job
// that had lost its message and is about to get another one.
type Reopen struct {
	Kind, Incarnation string
	Letter            uint64
}

func (e Reopen) apply(r *Record, now time.Time) error {
	if !r.IsRetryable() || r.Kind != e.Kind || r.IsOtherIncarnation(e.Incarnation) || e.Letter == 0 && !r.Lost {
		return ErrNoChange
	}
	if r.Lost {
		r.Error = ""
	}
	r.pause(time.Time{})
	r.Code = 0
	r.Doubled = r.Doubled || r.Lost
	r.Lost = false
	r.Resends = 0
	r.Life.Standby.Idle = 0 // The failed round has stored the outcomes of its waits, so only a restart can receive further values.
	r.Reopened = now.UnixMilli()
	r.Letter = e.Letter
	r.Replaying = e.Letter != 0
	return nil
}

// LoseLetter records that a failed job has no dead letter, so that it can resume with a new message.
type LoseLetter struct{}

func (LoseLetter) apply(r *Record, _ time.Time) error {
	if !r.NeedsDeadLetter() {
		return ErrNoChange
	}
	r.Lost = true
	return nil
}

// RevertReopen fails a job again because the replay of its dead letter has failed.
type RevertReopen struct {
	Letter uint64
	Code   int
}

func (e RevertReopen) apply(r *Record, _ time.Time) error {
	if r.State != Waiting || !r.Replaying || r.Letter != e.Letter {
		return ErrNoChange
	}
	r.fail(e.Code, r.Error)
	r.Letter = 0
	return nil
}

// Abandon fails a job for good because its message or its dead letter is gone. It applies only if no run has written the
// record since it had the given mark.
type Abandon struct {
	Mark  Mark
	Error string
}

func (e Abandon) apply(r *Record, now time.Time) error {
	if r.State != Waiting && !r.IsRetryable() || r.Mark() != e.Mark {
		return ErrNoChange
	}
	if r.owesUndos() && r.State == Waiting { // The reconciler sends a message for them.
		r.turnBack(Failed, http.StatusGone, e.Error, now)
		return nil
	}
	r.fail(http.StatusGone, e.Error)
	return nil
}

// EndDelay records that the delay or the backoff of a job's message is about to be skipped.
type EndDelay struct{ Kind, Incarnation string }

func (e EndDelay) apply(r *Record, now time.Time) error {
	if r.State != Waiting || r.WaitsFor != "" || !r.NextRun().After(now) || r.Kind != e.Kind || r.IsOtherIncarnation(e.Incarnation) {
		return ErrNoChange
	}
	r.Due = now.UTC()
	return nil
}

// ForgetInput removes the input of a job that has become final before a node with the option DiscardInput has run it.
type ForgetInput struct{}

func (ForgetInput) apply(r *Record, _ time.Time) error {
	if !r.IsFinal() || !r.HasBody() {
		return ErrNoChange
	}
	r.DiscardInput = true
	return nil
}

// Acknowledge notes that the message of a canceled job is gone, or is about to be dropped.
type Acknowledge struct{ Incarnation string }

func (e Acknowledge) apply(r *Record, now time.Time) error {
	if r.State != Canceled || r.Acknowledged || r.Notes.Incarnation != e.Incarnation {
		return ErrNoChange
	}
	r.Acknowledged = true
	if r.Run == "" {
		r.finishStopping(now)
	}
	return nil
}

// Delete replaces a job that has ended with what is needed to recognize its remaining messages.
type Delete struct{}

func (Delete) apply(r *Record, now time.Time) error {
	switch {
	case !r.IsJob():
		return ErrNotFound
	case !r.Allows(ActionDelete, now):
		return r.Refuse(ActionDelete, now)
	}
	rest := Record{
		ID:   r.ID,
		Keep: r.Keep,
		Notes: Notes{
			Incarnation:       r.Notes.Incarnation,
			Parent:            r.Notes.Parent,
			ParentIncarnation: r.Notes.ParentIncarnation,
			CancelChildren:    r.Notes.CancelChildren,
		},
	}
	if r.State == Canceled {
		rest.Kind = r.Kind
		rest.Due = r.Due
		rest.Deleted = true
		rest.Acknowledged = r.Acknowledged
		rest.end(Canceled)
		if r.Phase(now) == PhaseStopping {
			rest.StopsBy = r.StopsBy
			rest.Run = r.Run
			rest.Node = r.Node
			rest.NodeIncarnation = r.NodeIncarnation
			rest.Notes.Waiters = r.Notes.Waiters
		}
	} else {
		rest.Tombstone = true
		// A crash of NATS can revive the deleted record once its tombstone has expired.
		rest.Retention = max(min(r.TTL(now), FinalRetention), r.Retention)
	}
	*r = rest
	return nil
}
