package jobrecord

import (
	"fmt"
	"slices"
	"time"

	"github.com/catga/catga-go/internal/outcome"
)

// To push a value, write "id" (a hash), "value" and "at" to the first key that is not counted, and then increase "pushed".
// If that key is taken, count it and try the next. A push with an ID first writes {"n": <number>} to its marker, and sets
// "marked" in the value.

// Flow is the part of a record for waits with several cases, queues of values, retried steps and undos. Like [Notes], it
// is stored as an entry of the steps, which nodes of every release keep.
type Flow struct {
	// Any is the current or most recent wait for the first of several cases.
	Any AnyWait `json:"any,omitzero"`
	// Missed holds the keys of the signals for which earlier such waits have timed out.
	Missed []string `json:"missed,omitempty"`
	// Queues holds the counters of each queue of pushed values, by the key of its name.
	Queues map[string]Queue `json:"queues,omitempty"`
	// PushesExpire is when the first of the values that have not been received may expire.
	PushesExpire time.Time `json:"pushes_expire,omitzero"`
	// Try is the step that is being retried.
	Try  Try  `json:"try,omitzero"`
	Undo Undo `json:"undo,omitzero"`
}

func (f *Flow) isEmpty() bool {
	return f.Any.Deadline.IsZero() && f.Queues == nil && f.Try == Try{} && f.Undo == Undo{}
}

// AnyWait lists the cases of a wait.
type AnyWait struct {
	Name     string    `json:"name"`
	Since    time.Time `json:"since"`
	Deadline time.Time `json:"deadline"`
	Signals  []string  `json:"signals,omitempty"` // by key
	Queues   []string  `json:"queues,omitempty"`  // by key
	Jobs     []string  `json:"jobs,omitempty"`    // by ID
	// Shapes holds an example of the value of each signal, by key.
	Shapes map[string]string `json:"shapes,omitempty"`
}

// Try is the state of a step between two of its attempts.
type Try struct {
	Key      string    `json:"key"`
	Failures int       `json:"failures"`
	Due      time.Time `json:"due"`
	// Series counts how often the step has used up its attempts before.
	Series int `json:"series,omitempty"`
	// MaxAttempts is how many attempts the policy of the step allows, or 0 if it has no limit.
	MaxAttempts int `json:"max_attempts,omitempty"`
	// Since is when the first attempt has failed. Only monitoring uses it.
	Since time.Time `json:"since,omitzero"`
}

// Queue counts the values of one name. Value n is an entry of the bucket, which is stored before it is counted.
type Queue struct {
	Pushed int `json:"pushed"`
	// Received can lag behind the checkpoints of the job's waits until the next write of its run.
	Received int `json:"received,omitempty"`
}

// Pending returns the number of values that the job has not received.
func (q Queue) Pending() int { return q.Pushed - q.Received }

const (
	// MaxPending is how many values can wait for one job.
	MaxPending = 10_000
	// MaxQueues is how many names they can have in the life of a job.
	MaxQueues = 64
)

var errTooManyQueues = fmt.Errorf("%w: the values of a job can have at most %d names", outcome.ErrTooLarge, MaxQueues)

// ListReceived returns how many values the job has received from each queue, by key.
func (f *Flow) ListReceived() map[string]int {
	received := make(map[string]int, len(f.Queues))
	for key, q := range f.Queues {
		received[key] = q.Received
	}
	return received
}

func (f *Flow) countReceived() (n int) {
	for _, q := range f.Queues {
		n += q.Received
	}
	return n
}

// CountPending returns the number of values in all queues that the job has not received.
func (f *Flow) CountPending() (n int) {
	for _, q := range f.Queues {
		n += q.Pending()
	}
	return n
}

// isAwaitingAny reports whether the job's current or most recent wait is that of [Flow.Any].
func (r *Record) isAwaitingAny() bool {
	return r.Notes.Wait.Type == TypeAny && r.Notes.Wait.Name == r.Flow.Any.Name
}

// hasReadyCase reports whether a signal or a value has arrived that ends such a wait.
func (r *Record) hasReadyCase() bool {
	hasSignal := func(key string) bool {
		s, arrived := r.Notes.Signals[key]
		return arrived && s.Mismatch == "" && !s.TimedOut
	}
	hasValue := func(key string) bool { return r.Flow.Queues[key].Pending() > 0 }
	return r.isAwaitingAny() && (slices.ContainsFunc(r.Flow.Any.Signals, hasSignal) || slices.ContainsFunc(r.Flow.Any.Queues, hasValue))
}

// Push counts the value with the number N of a queue, which its sender has stored.
type Push struct {
	Incarnation, Key string
	N                int
	// Expires is when the stored value expires.
	Expires time.Time
	// Run restricts the value to one renewal of the job: see [Record.HasOutlived].
	Run int
}

// HasOutlived reports whether the job was renewed since a value was pushed. run is 1 plus [Life.Renewals] at that time, or 0
// for a value that any run may receive.
func (r *Record) HasOutlived(run int) bool { return run != 0 && run <= r.Life.Renewals }

func (e Push) apply(r *Record, now time.Time) error {
	q, exists := r.Flow.Queues[e.Key]
	pending := r.Flow.CountPending()
	switch {
	case !r.IsJob(), r.IsOtherIncarnation(e.Incarnation):
		return ErrNotFound
	case e.N < q.Pushed:
		return ErrNoChange
	case !r.Allows(ActionSignal, now):
		return r.Refuse(ActionSignal, now)
	case r.HasOutlived(e.Run):
		return ErrEnded
	case pending >= MaxPending:
		return fmt.Errorf("%w: the job has not received its last %d values", outcome.ErrFull, pending)
	case !exists && len(r.Flow.Queues) >= MaxQueues:
		return errTooManyQueues
	}
	q.Pushed++
	r.Flow.Queues = WithEntry(r.Flow.Queues, e.Key, q)
	if pending == 0 || e.Expires.Before(r.Flow.PushesExpire) {
		r.Flow.PushesExpire = e.Expires
	}
	if r.IsActive() && r.isAwaitingAny() && slices.Contains(r.Flow.Any.Queues, e.Key) {
		r.wake()
	}
	return nil
}

// Identify gives an incarnation to a job that an earlier release has started.
type Identify struct{ Incarnation string }

func (e Identify) apply(r *Record, _ time.Time) error {
	switch {
	case !r.IsJob():
		return ErrNotFound
	case r.Notes.Incarnation != "":
		return ErrNoChange
	case r.IsFinal():
		return ErrEnded
	}
	r.Notes.Incarnation = e.Incarnation
	return nil
}

// setReceived brings the counters of the queues up to date.
func (f *Flow) setReceived(received map[string]int) {
	for key, n := range received {
		if q, exists := f.Queues[key]; exists && q.Received < n {
			f.Queues = WithEntry(f.Queues, key, Queue{Pushed: q.Pushed, Received: n})
		}
	}
}
