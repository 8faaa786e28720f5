package jobrecord

import (
	"net/http"
	"time"
)

// A job whose handler has reached an undo does not end when it is canceled or fails for good. It stays waiting or
// running, remembers the outcome, and gets it once a run has executed the undos.

// Undo is the state of a job's undos.
type Undo struct {
	// Armed reports that the handler has reached an undo.
	Armed bool `json:"armed,omitempty"`
	// Outcome, Code and Error are what the job ends with. Outcome is empty unless the job has stopped running forward.
	Outcome State  `json:"outcome,omitempty"`
	Code    int    `json:"code,omitempty"`
	Error   string `json:"error,omitempty"`
	Since   int64  `json:"since,omitempty"` // in Unix milliseconds
	// Begun reports that the job's message has been given a fresh count of attempts for the undos.
	Begun bool `json:"begun,omitempty"`
	// InLetter reports that the message has become a dead letter, which has to be replayed.
	InLetter bool `json:"in_letter,omitempty"`
	// Done reports that the undos have run, which makes the job final.
	Done bool `json:"done,omitempty"`
}

// IsUndoing reports whether the job has stopped running forward, and has undos left.
func (r *Record) IsUndoing() bool { return r.Flow.Undo.Outcome != "" && !r.Flow.Undo.Done }

// owesUndos reports whether an end other than success has to wait for undos that have not begun.
func (r *Record) owesUndos() bool { return r.Flow.Undo.Armed && r.Flow.Undo.Outcome == "" }

// turnBack makes a job stop running forward.
func (r *Record) turnBack(outcome State, code int, reason string, now time.Time) {
	r.Flow.Undo = Undo{Armed: true, Outcome: outcome, Code: code, Error: reason, Since: now.UnixMilli()}
	if r.IsSuspended() {
		r.wake()
	}
	r.Due = time.Time{} // The undos do not wait for a delay.
}

// Arm stores that a run has reached an undo.
type Arm struct{ Run string }

func (e Arm) apply(r *Record, _ time.Time) error {
	if err := r.checkOwner(e.Run); err != nil {
		return err
	}
	r.Flow.Undo.Armed = true
	return nil
}

// Conclude ends a run of a job that has undos. It applies Outcome, unless the undos have to run instead. The job is then
// suspended and woken right away, which gives the undos their own timeout and attempts.
type Conclude struct {
	Run     string
	Outcome Event
	// ForGood says that no retry would follow a [FailAttempt], and Code is that of its error.
	ForGood bool
	Code    int
	// Timer is the name for that suspension.
	Timer string
}

func (e Conclude) apply(r *Record, now time.Time) error {
	if err := r.checkOwner(e.Run); err != nil {
		return err
	}
	if r.owesUndos() {
		switch outcome := e.Outcome.(type) {
		case Reject:
			r.turnBack(Failed, outcome.Code, outcome.Error, now)
		case FailAttempt:
			if e.ForGood {
				r.turnBack(Failed, max(e.Code, http.StatusInternalServerError), outcome.Error, now)
			}
		}
		if r.IsUndoing() {
			r.Error = r.Flow.Undo.Error
			r.failAttempt(now)
		}
	}
	if !r.IsUndoing() {
		return e.Outcome.apply(r, now)
	}
	r.pause(time.Time{})
	r.Notes.Wait = Wait{Type: TypeUndo, Timer: e.Timer, Since: now.UTC(), Until: now.UTC()}
	r.Flow.Undo.Begun = true
	r.wake()
	return nil
}

// FinishUndos ends a job whose undos have all run.
type FinishUndos struct{ Run string }

func (e FinishUndos) apply(r *Record, _ time.Time) error {
	if err := r.checkOwner(e.Run); err != nil {
		return err
	}
	if !r.IsUndoing() {
		return ErrNoChange
	}
	r.end(r.Flow.Undo.Outcome)
	r.Code = r.Flow.Undo.Code
	r.Error = r.Flow.Undo.Error
	r.Flow.Undo.Error = ""
	r.Flow.Undo.Done = true
	return nil
}
