package jobrecord

import (
	"encoding/json"
	"net/http"
	"slices"
	"time"
)

// A job whose handler has reached an undo does not end when it is canceled or fails for good. It stays waiting or
// running, remembers the outcome, and gets it once a run has executed the undos.

// Undo is the state of a job's undos.
type Undo struct {
	// Armed reports that the handler has reached an undo.
	Armed bool `json:"armed,omitempty"`
	// Outcome, Code, Error and Step are what the job ends with. Outcome is empty unless the job has stopped running forward.
	Outcome State  `json:"outcome,omitempty"`
	Code    int    `json:"code,omitempty"`
	Error   string `json:"error,omitempty"`
	Step    string `json:"step,omitempty"`
	Since   int64  `json:"since,omitempty"` // in Unix milliseconds
	// Begun reports that the job's message has been given a fresh count of attempts for the undos.
	Begun bool `json:"begun,omitempty"`
	// InLetter reports that the message has become a dead letter, which has to be replayed.
	InLetter bool `json:"in_letter,omitempty"`
	// Failing is the key of the undo in which the last failed attempt has ended.
	Failing string `json:"failing,omitempty"`
	// Done reports that the undos have run, which makes the job final.
	Done bool `json:"done,omitempty"`
}

// IsUndoing reports whether the job has stopped running forward, and has undos left.
func (r *Record) IsUndoing() bool { return r.Flow.Undo.Outcome != "" && !r.Flow.Undo.Done }

// owesUndos reports whether an end other than success has to wait for undos that have not begun.
func (r *Record) owesUndos() bool { return r.Flow.Undo.Armed && r.Flow.Undo.Outcome == "" }

// HasTurnedBack reports whether [Conclude] has just suspended the job until its undos run.
func (r *Record) HasTurnedBack() bool { return r.Woken && r.Notes.Wait.Type == TypeUndo }

// turnBack makes a job stop running forward.
func (r *Record) turnBack(outcome State, code int, reason string, now time.Time) {
	r.Flow.Undo = Undo{Armed: true, Outcome: outcome, Code: code, Error: reason, Since: now.UnixMilli()}
	if outcome == Failed {
		r.Flow.Undo.Step = r.Step
	}
	if r.IsSuspended() {
		r.wake()
	}
	r.Due = time.Time{} // The undos do not wait for a delay.
	r.RetryAt = time.Time{}
}

// Arm stores that a run has reached an undo.
type Arm struct{}

func (Arm) applyInRun(r *Record, _ time.Time) {
	r.Flow.Undo.Armed = true
}

// Conclude ends a run of a job that has undos. It applies Outcome, unless the undos have to run instead. The job is then
// suspended and woken right away, which gives the undos their own timeout and attempts.
type Conclude struct {
	Outcome RunEvent
	// ForGood says that no retry would follow a [FailAttempt], and Code is that of its error.
	ForGood bool
	Code    int
	// Timer is the name for that suspension.
	Timer string
}

func (e Conclude) applyInRun(r *Record, now time.Time) {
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
		e.Outcome.applyInRun(r, now)
		return
	}
	r.pause(time.Time{})
	r.Notes.Wait = Wait{Type: TypeUndo, Timer: e.Timer, Since: now.UTC(), Until: now.UTC()}
	r.Flow.Undo.Begun = true
	r.wake()
}

// SkipUndo gives up on an undo. It stores the checkpoint of a success with a note, so that later runs pass
// over the undo. A run that is under way loses the job, because it may be stuck in that undo.
type SkipUndo struct {
	// Key is that of the undo, and Step that of its result.
	Key, Step string
}

// NoteSkipped is the note in the checkpoint of an undo that was skipped.
const NoteSkipped = "skipped"

func (e SkipUndo) apply(r *Record, now time.Time) error {
	switch {
	case !r.IsJob():
		return ErrNotFound
	case r.HasSkipped(e.Key):
		return ErrNoChange
	case !r.Allows(ActionSkipUndo, now):
		return r.Refuse(ActionSkipUndo, now)
	}
	r.Checkpoints = Merge(r.Checkpoints, Checkpoints{
		Steps:    map[string]json.RawMessage{e.Step: json.RawMessage("true")},
		Finished: []Checkpoint{{Type: TypeUndo, Name: e.Key, At: now.UnixMilli(), Note: NoteSkipped}},
	})
	if r.Flow.Undo.Failing == e.Key {
		r.Flow.Undo.Failing = ""
	}
	if r.State == Running {
		r.pause(time.Time{})
	}
	return nil
}

// HasSkipped reports whether [SkipUndo] was applied to the undo with a key.
func (r *Record) HasSkipped(key string) bool {
	return slices.ContainsFunc(r.Finished, func(c Checkpoint) bool {
		return c.Type == TypeUndo && c.Name == key && c.Note == NoteSkipped
	})
}

// FinishUndos ends a job whose undos have all run.
type FinishUndos struct{}

func (FinishUndos) applyInRun(r *Record, _ time.Time) {
	if !r.IsUndoing() {
		return
	}
	r.end(r.Flow.Undo.Outcome)
	r.Code = r.Flow.Undo.Code
	r.Error = r.Flow.Undo.Error
	r.Step = r.Flow.Undo.Step
	r.Flow.Undo.Error = ""
	r.Flow.Undo.Done = true
}
