package jobrecord

import (
	"encoding/json"
	"time"
)

// Checkpoints is what the runs of a job have stored.
//
// In the stored form, "steps" maps names to results. A name that is not valid UTF-8, or that looks like one of the keys
// below, is quoted as a Go string. The note "void" marks a step without a result, whose stored value is "true".
//
//   - "catga:sleep <name>": A finished sleep.
//   - "catga:job <hash>": The outcome of an awaited job. Outcomes that are collected again after a retry have the suffix
//     " 2", " 3" and so on.
//   - "catga:job awaited <hash>": Which job with that ID is awaited. If another job replaces it, its outcome is kept
//     under this name, in the key <hash>-r<name>-0.
//   - "catga:failure <n> <name>": A failure that the handler has dealt with. "null" discards those with a lower "n".
//   - "catga:any <name>", "catga:skipped <n> <queue>": The "case" that won a wait, with the count "received" and the
//     "value" of a queue; a value that could not be decoded.
//   - "catga:gave up <name>": The last failure of a TryStep.
//   - "catga:undo <name>", "catga:undone <name>": An undo was reached, and has run or was skipped.
//
// Once a record has 32 steps or children and 8 KiB of them, cannot take another step, or would exceed 8 KiB after a wait,
// further ones go to pages. A page has "steps", "finished" and "children", and "full" from 8 KiB on. Write only the last
// page, conditionally.
//
// Releases up to 677deb73 also store the placeholder 1e999 in the record for a step on a page, or a copy of its result.
// Ignore the placeholder. The pages of a final job lose their "steps", and stay as long as the record.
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
