package jobrecord

import (
	"cmp"
	"time"
)

// Phase names what a job is doing. It is derived from the state and the flags of a record, and is not stored.
type Phase string

// The phases of a job whose work has not stopped.
const (
	PhaseQueued    Phase = "queued"    // Its message is due, or delayed until Record.Due.
	PhaseRetrying  Phase = "retrying"  // An attempt has failed, and the next one has not begun.
	PhaseSuspended Phase = "suspended" // It is in the wait of Notes.Wait.
	PhaseRunning   Phase = "running"   // A run owns it, and executes it forward.
	PhaseUndoing   Phase = "undoing"   // It was canceled or has failed for good, and has undos left.
	PhaseStopping  Phase = "stopping"  // It was canceled, and its handler may not have returned.
)

// The phases of a job whose work has stopped.
const (
	PhaseNone       Phase = "none"        // There is no job.
	PhaseDone       Phase = "done"        // Its handler has returned a result.
	PhaseFailed     Phase = "failed"      // Its message is a dead letter or is lost, so it can be retried.
	PhaseUndoFailed Phase = "undo_failed" // The same, but a retry resumes its undos.
	PhaseRejected   Phase = "rejected"    // It has failed for good, without undos.
	PhaseUndone     Phase = "undone"      // It has failed for good, and its undos have run.
	PhaseCanceled   Phase = "canceled"    // It was canceled, and any undos have run.
)

// Phase returns the phase of the job at a time.
func (r *Record) Phase(now time.Time) Phase {
	switch {
	case r.State == Canceled && r.StopsBy.After(now):
		return PhaseStopping
	case !r.IsJob():
		return PhaseNone
	case r.State == Done:
		return PhaseDone
	case r.State == Canceled:
		return PhaseCanceled
	case r.State == Failed:
		return r.classifyFailure()
	case r.IsUndoing():
		return PhaseUndoing
	case r.State == Running:
		return PhaseRunning
	case r.IsSuspended():
		return PhaseSuspended
	case r.HasFailedAttempt():
		return PhaseRetrying
	}
	return PhaseQueued
}

// HasFailedAttempt reports whether a waiting job is between a failed attempt and its retry.
func (r *Record) HasFailedAttempt() bool {
	return r.Error != "" && r.WaitsFor == "" && !r.Replaying && !r.Woken
}

// NextRun returns when the delay, the backoff or the timer of a waiting job ends, or zero if that is unknown.
func (r *Record) NextRun() time.Time { return cmp.Or(r.Due, r.RetryAt) }

func (r *Record) classifyFailure() Phase {
	switch {
	case r.Flow.Undo.Done:
		return PhaseUndone
	case r.IsFinal():
		return PhaseRejected
	case r.IsUndoing():
		return PhaseUndoFailed
	}
	return PhaseFailed
}

// HasStopped reports whether no handler or undo of the job runs, or will run without a retry. Whatever follows a job
// waits for this: the next run of its ID, a job that awaits it, and the undos of an ancestor that has canceled it. The
// next message of its key does so too, because the job's message keeps its position until then.
func (p Phase) HasStopped() bool {
	switch p {
	case PhaseQueued, PhaseRetrying, PhaseSuspended, PhaseRunning, PhaseUndoing, PhaseStopping:
		return false
	}
	return true
}
