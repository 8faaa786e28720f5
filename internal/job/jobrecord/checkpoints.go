package jobrecord

import (
	"encoding/json"
	"time"
)

// Checkpoints is what the runs of a job have stored.
type Checkpoints struct {
	Steps    map[string]json.RawMessage `json:"steps,omitempty"`    // the results by key, until the job is final
	Finished []Checkpoint               `json:"finished,omitempty"` // in order of completion
	Children []Checkpoint               `json:"children,omitempty"` // the jobs that the handler has started
}

// Checkpoint is an entry in the timeline of a job.
type Checkpoint struct {
	Type    CheckpointType `json:"type,omitempty"`
	Name    string         `json:"name,omitempty"`
	At      int64          `json:"at"`              // in Unix milliseconds
	Since   int64          `json:"since,omitempty"` // when a wait or a step began
	Attempt int            `json:"attempt,omitempty"`
	Note    string         `json:"note,omitempty"` // the case that has won a wait, or an error
}

// CheckpointType distinguishes steps and the types of waits. Its values are the first word of [Record.WaitsFor].
type CheckpointType string

// The types of checkpoints.
const (
	TypeStep   CheckpointType = "step"
	TypeSleep  CheckpointType = "sleep"
	TypeSignal CheckpointType = "signal"
	TypeJob    CheckpointType = "job"
	TypeAny    CheckpointType = "any"   // a wait for the first of several cases
	TypeRetry  CheckpointType = "retry" // a failed attempt of a step, and the wait for its next one
	TypeUndo   CheckpointType = "undo"  // an undo, and the suspension that precedes the first one
	TypeSkip   CheckpointType = "skip"  // a pushed value that could not be decoded

	TypeContinue CheckpointType = "continue" // a continuation, and the suspension between two rounds
	TypeRestart  CheckpointType = "restart"  // a restart or a renewal
)

// NoteNoResult is the note in the checkpoint of a step whose stored result only says that it has succeeded.
const NoteNoResult = "void"

// IsPlaceholder reports whether the result of a step only stands in for one in a page. Releases up to 677deb73 store such
// a number in the record.
func IsPlaceholder(_ string, data json.RawMessage) bool { return string(data) == "1e999" }

// Merge concatenates checkpoints. If a step has several results, the first one counts.
func Merge(parts ...Checkpoints) Checkpoints {
	all := Checkpoints{Steps: map[string]json.RawMessage{}}
	for _, part := range parts {
		for key, data := range part.Steps {
			if first, ok := all.Steps[key]; !ok || IsPlaceholder(key, first) {
				all.Steps[key] = data
			}
		}
		all.Finished = append(all.Finished, part.Finished...)
		all.Children = append(all.Children, part.Children...)
	}
	return all
}

// IsEmpty reports whether there are no checkpoints.
func (c *Checkpoints) IsEmpty() bool { return len(c.Steps)+len(c.Finished)+len(c.Children) == 0 }

// EstimateSize returns roughly the length of the JSON encoding.
func (c *Checkpoints) EstimateSize() (size int) {
	for key, data := range c.Steps {
		size += len(key) + len(data) + len(`"":,`)
	}
	for _, e := range c.Finished {
		size += e.EstimateSize()
	}
	for _, e := range c.Children {
		size += e.EstimateSize()
	}
	return size
}

// EstimateSize returns roughly the length of the JSON encoding.
func (c Checkpoint) EstimateSize() int { return len(c.Name) + len(c.Note) + 80 }

// Wait describes a suspension of a job.
type Wait struct {
	Type  CheckpointType `json:"type"`
	Name  string         `json:"name"`  // the key of a sleep or signal, or the ID of an awaited job
	Timer string         `json:"timer"` // the name of the job's message in the stream of timers
	Since time.Time      `json:"since"`
	Until time.Time      `json:"until"`
	Shape string         `json:"shape,omitempty"` // an example of the value of a signal
}

// SignalOutcome is a value that was sent to a job, or the fact that the job has stopped waiting for it.
type SignalOutcome struct {
	Value    json.RawMessage `json:"value,omitempty"`  // dropped when the job is final
	Digest   string          `json:"digest,omitempty"` // of Value, to recognize a repeated signal
	TimedOut bool            `json:"timed_out,omitempty"`
	// Mismatch says why the handler could not decode the value. Another value may then replace it.
	Mismatch string `json:"mismatch,omitempty"`
	At       int64  `json:"at"`              // in Unix milliseconds
	Since    int64  `json:"since,omitempty"` // when the job began to wait, if it had to
	// Micros completes At, and Order is the revision of the record to which the signal was added.
	Micros int64  `json:"micros,omitempty"`
	Order  uint64 `json:"order,omitempty"`
	// Unread is set until the handler has received the value, and Late if that came after the deadline of its wait.
	Unread bool `json:"unread,omitempty"`
	Late   bool `json:"late,omitempty"`
}

// ArrivedAt returns when the signal was sent.
func (s SignalOutcome) ArrivedAt() time.Time { return time.UnixMicro(1000*s.At + s.Micros) }
