package jobrecord

import (
	"cmp"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/catga/catga-go/internal/outcome"
)

// This file decides what an operator can do to a job, and explains each refusal.

// Action is something that an operator does to a job.
type Action int

// The actions, in the order of jobs.Job.Actions.
const (
	ActionSignal Action = iota // Pushing a value counts as one too.
	ActionRetry
	ActionSkipUndo
	ActionCancel
	ActionDelete
	ActionDrop // applies to the job's queued message, and is never offered
)

// String returns the name in jobs.Job.Actions.
func (a Action) String() string {
	return [...]string{"signal", "retry", "skip-undo", "cancel", "delete", "drop"}[a]
}

// The errors of the actions that have their own. Package jobs exports the first.
var (
	ErrNotRetryable = outcome.WithStatus(http.StatusConflict, "the job cannot be retried")
	ErrNotSkippable = outcome.WithStatus(http.StatusConflict, "the undo cannot be skipped")
	ErrNotDroppable = outcome.WithStatus(http.StatusConflict, "the job needs its message")
)

// verdict is a cell of the table of actions.
type verdict int

const (
	refused verdict = iota
	// allowed is for an action that is not worth suggesting: it repeats an earlier one, takes effect only after a retry,
	// or depends on where the job's message is.
	allowed
	offered
)

// verdicts is a row of the table of actions.
type verdicts [ActionDrop + 1]verdict

// judgeActions is the table of actions. A row refuses the actions that it does not name.
func (r *Record) judgeActions(now time.Time) verdicts {
	cancelAgain := refused
	if r.Flow.Undo.Outcome == Canceled {
		cancelAgain = allowed
	}
	switch r.Phase(now) {
	case PhaseQueued, PhaseRetrying, PhaseSuspended, PhaseRunning:
		return verdicts{ActionSignal: offered, ActionRetry: r.judgeRunNow(now), ActionCancel: offered, ActionDrop: allowed}
	case PhaseUndoing:
		return verdicts{ActionRetry: r.judgeRunNow(now), ActionSkipUndo: r.judgeSkip(), ActionCancel: cancelAgain}
	case PhaseFailed:
		return verdicts{ActionSignal: allowed, ActionRetry: r.judgeReplay(), ActionDelete: offered, ActionDrop: allowed}
	case PhaseUndoFailed:
		return verdicts{
			ActionRetry: r.judgeReplay(), ActionSkipUndo: min(r.judgeSkip(), r.judgeReplay()),
			ActionCancel: cancelAgain, ActionDelete: offered, ActionDrop: allowed,
		}
	case PhaseStopping, PhaseCanceled:
		return verdicts{ActionCancel: allowed, ActionDelete: offered, ActionDrop: allowed}
	case PhaseDone, PhaseRejected, PhaseUndone:
		return verdicts{ActionCancel: cancelAgain, ActionDelete: offered, ActionDrop: allowed}
	}
	return verdicts{ActionDrop: allowed}
}

// judgeRunNow decides about the retry of an active job, which ends a delay or a backoff.
func (r *Record) judgeRunNow(now time.Time) verdict {
	switch {
	case r.CanBeWoken():
		return offered
	case r.State == Running, r.IsInWait(now):
		return refused
	case r.NextRun().After(now), r.NextRun().IsZero() && r.HasFailedAttempt():
		return offered
	}
	return allowed
}

// NeedsDeadLetter reports whether only the replay of a dead letter can resume the job.
func (r *Record) NeedsDeadLetter() bool { return r.IsRetryable() && !r.Lost }

// RefuseDeadLetterDrop returns an error if the job's undos could never run without its dead letter.
func (r *Record) RefuseDeadLetterDrop(now time.Time) error {
	if r.Phase(now) != PhaseUndoFailed || !r.NeedsDeadLetter() {
		return nil
	}
	return r.Refuse(ActionDrop, now)
}

func (r *Record) judgeReplay() verdict {
	if r.Lost && !r.canResend() {
		return refused
	}
	return offered
}

func (r *Record) judgeSkip() verdict {
	if !r.Flow.Undo.Begun || r.IsSuspended() {
		return refused
	}
	return offered
}

// ListActions returns the actions that would change the job.
func (r *Record) ListActions(now time.Time) (actions []string) {
	for a, v := range r.judgeActions(now) {
		if v == offered {
			actions = append(actions, Action(a).String())
		}
	}
	return actions
}

// Allows reports whether the job's phase permits an action.
func (r *Record) Allows(a Action, now time.Time) bool { return r.judgeActions(now)[a] != refused }

// Refuse returns the error for an action that the job does not allow. It says what the job is doing, and which actions
// work instead.
func (r *Record) Refuse(a Action, now time.Time) error {
	sentinels := map[Action]error{
		ActionRetry: ErrNotRetryable, ActionSkipUndo: ErrNotSkippable, ActionDelete: ErrNotEnded, ActionDrop: ErrNotDroppable,
	}
	e := &refusal{sentinel: cmp.Or(sentinels[a], ErrEnded)}
	summary := e.sentinel.Error()
	if (a == ActionCancel || a == ActionSignal) && r.IsUndoing() && !r.IsFinal() {
		summary = "the job no longer runs forward"
	}
	reason := r.describePhase(now)
	if a == ActionRetry && r.IsSuspended() {
		reason = fmt.Sprintf("it waits for %.200s", r.WaitsFor)
	}
	e.text = summary + ": " + reason + "; " + r.advise(now)
	return e
}

// refusal matches a sentinel without repeating its text, which is not true of every phase.
type refusal struct {
	sentinel error
	text     string
}

func (e *refusal) Error() string { return e.text }
func (e *refusal) Unwrap() error { return e.sentinel }

func (r *Record) describePhase(now time.Time) string {
	switch phase := r.Phase(now); {
	case r.Lost:
		return r.Error
	case phase == PhaseUndoing && r.judgeSkip() == refused:
		return "its undos have yet to begin"
	case phase == PhaseUndoing:
		return "it is running its undos"
	case phase == PhaseStopping:
		return "it is canceled"
	case phase == PhaseFailed:
		return "it has failed"
	case phase == PhaseUndoFailed:
		return "one of its undos has failed"
	case phase == PhaseRejected:
		return "it was rejected, so its message is gone"
	case phase == PhaseUndone:
		return "it has failed, and its undos have run"
	default:
		return "it is " + string(phase)
	}
}

func (r *Record) advise(now time.Time) string {
	var options []string
	if r.IsActive() {
		options = append(options, "let it finish")
	}
	for _, name := range r.ListActions(now) {
		switch wait := r.Notes.Wait.Type; {
		case name == ActionSkipUndo.String():
			options = append(options, "give up on an undo with jobs.SkipUndo or catga jobs skip-undo")
		case name != ActionSignal.String(), r.IsSuspended() && (wait == TypeSignal || wait == TypeAny):
			options = append(options, name+" it")
		}
	}
	if r.IsFinal() {
		options = append(options, "start a job with a new ID")
	}
	advice := "you can " + strings.Join(options, ", or ")
	if r.NeedsDeadLetter() { // The record does not tell whether the letter still exists.
		advice += "; if its dead letter was dropped, you can only delete it"
	}
	return advice
}
