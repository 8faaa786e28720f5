package jobs

import (
	"encoding/json"
	"maps"
	"time"

	"github.com/catga/catga-go/internal/wire"
)

// notes is the part of a record that other nodes may change while the job runs. A run whose write conflicts adopts the
// stored notes. The maps are shared between copies of a record, so they are replaced and never modified.
//
// Notes are stored as an entry of the steps, because the first releases drop unknown fields but keep all steps.
type notes struct {
	// Parent is the ID of the job whose handler started this one.
	Parent string `json:"parent,omitempty"`
	// Generation is a random part of the names of the job's pages and timers, so that a later job with the same ID
	// does not inherit them. It is chosen when the first one is needed.
	Generation string `json:"generation,omitempty"`
	// Paged reports that new checkpoints go to pages, of which at least Pages have been stored.
	Paged bool `json:"paged,omitempty"`
	Pages int  `json:"pages,omitempty"`
	// Wait is the job's current or most recent wait.
	Wait wait `json:"wait,omitzero"`
	// Signals holds the outcome of each signal, by the stepKey of its name. An entry is never replaced.
	Signals map[string]signal `json:"signals,omitempty"`
	// Waiters holds the timers of the jobs that wait for this one, by the hash of their IDs.
	Waiters map[string]string `json:"waiters,omitempty"`
	// Awaited reports that a job needs the outcome of this one, even if it is not among the Waiters.
	Awaited bool `json:"awaited,omitempty"`
	// Body replaces the body of the message of a coalesced run that has been a dead letter; see keepMergedBody.
	Body *encodedBody `json:"body,omitempty"`
	// CancelChildren reports that the job was canceled together with its children.
	CancelChildren bool `json:"cancel_children,omitempty"`
}

// generationLength is the number of base32 characters in notes.Generation.
const generationLength = 12

// wait describes a suspension of a job.
type wait struct {
	Type  checkpointType `json:"type"`
	Name  string         `json:"name"`  // the stepKey of a sleep or signal, or the ID of an awaited job
	Timer string         `json:"timer"` // the name of the job's message in the stream of timers
	Since time.Time      `json:"since"`
	Until time.Time      `json:"until"`
}

// signal is a value that was sent to a job, or the fact that the job has stopped waiting for it.
type signal struct {
	Value    json.RawMessage `json:"value,omitempty"`  // dropped when the job is final
	Digest   string          `json:"digest,omitempty"` // of Value, to recognize a repeated call of Signal
	TimedOut bool            `json:"timed_out,omitempty"`
	At       int64           `json:"at"`              // in Unix milliseconds
	Since    int64           `json:"since,omitempty"` // when the job began to wait, if it had to
}

// The keys in checkpoints.Steps that belong to this package. stepKey keeps the names of users away from them.
const (
	reservedPrefix = "catga:"
	notesKey       = wire.JobNotesKey
	sleepPrefix    = reservedPrefix + "sleep "
	signalPrefix   = reservedPrefix + "signal " // only claimed, never stored
	outcomePrefix  = reservedPrefix + "job "
)

// withEntry returns a copy of m that has one more entry.
func withEntry[V any](m map[string]V, key string, value V) map[string]V {
	all := make(map[string]V, len(m)+1)
	maps.Copy(all, m)
	all[key] = value
	return all
}

// encodeRecord returns the stored form of j.
func encodeRecord(j record) ([]byte, error) {
	data, err := json.Marshal(j.notes)
	if err != nil {
		return nil, err
	}
	if string(data) != "{}" {
		j.Steps = withEntry(j.Steps, notesKey, json.RawMessage(data))
	}
	return json.Marshal(j)
}

// extractNotes moves the notes out of the steps of a record that has just been decoded.
func (j *record) extractNotes() error {
	data, ok := j.Steps[notesKey]
	if !ok {
		return nil
	}
	delete(j.Steps, notesKey)
	return json.Unmarshal(data, &j.notes)
}

// isAwaited reports whether another job may need the outcome of this one.
func (j *record) isAwaited() bool {
	return j.notes.Parent != "" || j.notes.Awaited || len(j.notes.Waiters) > 0
}

// dropResults removes the data that only a handler needs from a record that has become final.
func (j *record) dropResults() {
	j.Steps, j.notes.Body, j.notes.Signals = nil, nil, maps.Clone(j.notes.Signals)
	for name, s := range j.notes.Signals {
		s.Value = nil
		j.notes.Signals[name] = s
	}
}
