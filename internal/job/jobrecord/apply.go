package jobrecord

import (
	"errors"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"time"

	"github.com/catga/catga-go/internal/outcome"
)

// The reasons for which [Apply] refuses an event. Package jobs exports and documents the first five.
var (
	ErrNotFound       = outcome.WithStatus(http.StatusNotFound, "no such job")
	ErrCanceled       = outcome.WithStatus(http.StatusConflict, "the job was canceled")
	ErrEnded          = outcome.WithStatus(http.StatusConflict, "the job has already finished")
	ErrNotEnded       = outcome.WithStatus(http.StatusConflict, "the job cannot be deleted yet")
	ErrTimeout  error = &outcome.HandlerError{Code: http.StatusRequestTimeout, Message: "timed out waiting for the signal"}

	// ErrNoChange means that the event has happened before, or does not concern the job.
	ErrNoChange = errors.New("there is nothing to change")
	// ErrExists means that the ID belongs to a job of the same kind.
	ErrExists = errors.New("the job exists")
	// ErrIDInUse means that the ID belongs to a job of another kind.
	ErrIDInUse = errors.New("is already used")
	// ErrNotStopped means that a start has to wait until the work of the job that it replaces has stopped.
	ErrNotStopped = errors.New("the previous job with this ID has not stopped")
	// ErrUndoFailed means that a job cannot be replaced, because it would lose its remaining undos.
	ErrUndoFailed = errors.New("an undo of the previous job has failed")
	// ErrIDReserved means that the ID cannot be used yet.
	ErrIDReserved = errors.New("reserved by a job that was canceled and deleted")
	// ErrLeftover means that a message belongs to a job that is gone.
	ErrLeftover = errors.New("the message belongs to a job that has expired or was deleted")
	// ErrRunning means that another run owns the job.
	ErrRunning = errors.New("the job is running on another node")
	// ErrSuspended means that the job's wait is not over.
	ErrSuspended = errors.New("the job is suspended")
	// ErrFailed means that the job has failed, and that nobody has retried it.
	ErrFailed = errors.New("the job has failed")
)

// Event is something that happens to a job.
type Event interface {
	// apply changes r, unless it returns an error.
	apply(r *Record, now time.Time) error
}

// Apply returns the record that results from an event, or nil and the reason for refusing it. It does not modify r.
func Apply(r *Record, e Event, now time.Time) (*Record, error) {
	next := new(*r)
	if err := e.apply(next, now); err != nil {
		return nil, err
	}
	next.Revision = r.Revision
	next.Changed = r.Changed
	next.Shelved = ""
	next.Expires = time.Time{}
	if next.State.Ended() && !r.State.Ended() && next.IsAwaited() {
		next.Ended = now.UnixMicro()
	}
	if next.IsFinal() {
		next.dropWorkingData()
	}
	if !next.IsUntouched() {
		next.DropSpareInput()
	}
	return next, nil
}

// Sequence is several events that are stored in one write. It skips those that change nothing.
type Sequence []Event

func (s Sequence) apply(r *Record, now time.Time) error {
	result := ErrNoChange
	for _, e := range s {
		switch err := e.apply(r, now); {
		case err == nil:
			result = nil
		case !errors.Is(err, ErrNoChange):
			return err
		}
	}
	return result
}

// Effects is what has to happen outside of a record for the job to make progress. Each effect is idempotent.
type Effects struct {
	// Send asks for [Record.FirstMessage] to be sent.
	Send bool
	// Replay and DropLetter ask for the dead letter with this sequence to be replayed or dropped.
	Replay, DropLetter uint64
	// Timers lists the timers to fire: the job's own, and those of the jobs that wait for it.
	Timers []string
	// DropTimer is the timer of a canceled job, which only takes up space.
	DropTimer string
	// CancelChildren asks for the job's descendants to be canceled.
	CancelChildren bool
	// Expedite asks for the job's message to be delivered now, although it is in a backoff or is a dead letter.
	Expedite bool
	// RemoveSlots asks for the values that were pushed to the job to be removed.
	RemoveSlots bool
	// ClosePages asks for the results to be removed from the job's pages, and RemovePages for the pages themselves.
	ClosePages, RemovePages bool
	// RemoveStale asks for the pages and the received values of the previous round to be removed.
	RemoveStale bool
}

// IsEmpty reports whether there is nothing to do.
func (e Effects) IsEmpty() bool { return reflect.ValueOf(e).IsZero() }

// Effects returns what the writer of the record has to do: fire timers and free space.
func (r *Record) Effects() (e Effects) {
	if r.State.Ended() && len(r.Notes.Waiters) > 0 {
		e.Timers = slices.DeleteFunc(slices.Sorted(maps.Values(r.Notes.Waiters)), func(timer string) bool { return timer == noTimer })
	}
	switch timer := r.Notes.Wait.Timer; {
	case r.State == Canceled:
		e.DropTimer = timer
	case timer != "" && r.IsActive() && r.isWoken():
		e.Timers = append(e.Timers, timer)
	}
	e.RemoveSlots = r.IsFinal() && r.Flow.Queues != nil
	e.ClosePages = r.IsFinal() && r.Notes.Paged
	e.RemoveStale = r.IsFinal() && r.Life.Stale != nil // Otherwise, the next run does it.
	return e
}

// EffectsOf returns what has to be done once an event is stored. An event that has changed nothing has effects too,
// because its first writer may have been interrupted.
func EffectsOf(event Event, before, after *Record) Effects {
	e := after.Effects()
	switch event.(type) {
	case Await, Confirm, EndDelay, Enlist, Explain, Extend, ForgetInput, Identify, Linger, Sequence, Shrink, SupplyInput, Touch:
		return Effects{} // These neither end nor wake a job.
	case Acknowledge, Release:
		if before.StopsBy.Equal(after.StopsBy) {
			return Effects{}
		}
		return Effects{Timers: e.Timers}
	case Push:
		if !after.IsActive() || before.Woken && before.Revision != after.Revision { // An earlier value has woken it.
			return Effects{}
		}
	case Signal:
		if !after.IsActive() {
			return Effects{}
		}
	case Cancel:
		e.Expedite = after.needsMessageForUndos() && (after.Error != "" || after.Snoozed)
	}
	return e
}

// OverdueEffects returns what the reconciler does for a record that has stayed unchanged. That includes the main work of
// Start, Retry and CancelWithChildren. canSend says whether the server would still deduplicate the job's first message.
func (r *Record) OverdueEffects(canSend bool) Effects {
	e := r.Effects()
	e.ClosePages = false // This would rewrite pages that are closed already.
	e.Send = canSend && r.IsUntouched() && !r.Replaying && r.Input.IsComplete() && !r.Outbox
	if r.Replaying {
		e.Replay = r.Letter
	} else {
		e.DropLetter = r.Letter
	}
	e.CancelChildren = r.Notes.CancelChildren
	e.Expedite = r.needsMessageForUndos()
	return e
}

// DeletionEffects returns what has to be done before the record is deleted.
func (r *Record) DeletionEffects() Effects {
	e := r.Effects()
	return Effects{Timers: e.Timers, DropTimer: e.DropTimer, RemoveSlots: true, RemovePages: true, RemoveStale: r.Life.Stale != nil}
}

func (r *Record) needsMessageForUndos() bool {
	return r.State == Waiting && r.IsUndoing() && !r.Flow.Undo.Begun && !r.Woken
}

// end is the only way into the states done, failed and canceled.
func (r *Record) end(state State) {
	r.State = state
	r.RetryAt = time.Time{}
	r.Run = ""
	r.WaitsFor = ""
	r.Starter = ""
	r.Snoozed = false
	r.Woken = false
	r.Outbox = false
	r.Replaying = false
	r.Lost = false
}

// fail ends the job as failed.
func (r *Record) fail(code int, reason string) {
	r.end(Failed)
	r.Code = code
	r.Error = reason
}

// pause makes the job wait until due, which is zero if the time is unknown.
func (r *Record) pause(due time.Time) {
	r.State = Waiting
	r.Due = due
	r.RetryAt = time.Time{}
	r.Run = ""
}

// dropWorkingData removes the data that only a handler or a resend needs from a record that has become final.
func (r *Record) dropWorkingData() {
	r.keepValues()
	r.Steps = nil
	r.MaxAttempts = 0
	if r.Run == "" {
		r.NodeIncarnation = 0
	}
	r.Notes.Body = nil
	r.Flow = Flow{Queues: r.Flow.Queues, Undo: r.Flow.Undo}
	r.Input.Route = nil
	if body := r.Life.Body; body != nil {
		r.Input.Body = body
	}
	r.Life.Body = nil
	r.Life.Standby.Body = nil
	if r.DiscardInput {
		r.Input = Input{}
	}
	r.Notes.Signals = maps.Clone(r.Notes.Signals)
	for name, s := range r.Notes.Signals {
		s.Value = nil
		r.Notes.Signals[name] = s
	}
}
