package jobrecord

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/catga/catga-go/internal/outcome"
)

// A suspended job is only its record and its timer: its own message, delayed in a stream that holds nothing else. The
// arrival of the timer that the record names means that the wait has run out.
//
// To end a wait early, a node stores the reason and then looks for the timer. The job stores its timer and then looks
// for a reason. At least one of the two finds both, and fires the timer.

// MaxClockSkew is how far past its deadline a wait must be to have run out although its timer has not arrived.
const MaxClockSkew = time.Minute

// Reserve is the part of a record that is kept free for an error text, the input and the description of a wait.
const Reserve = 32 << 10

// IsSuspended reports whether the job is in a wait that nothing has ended early.
func (r *Record) IsSuspended() bool { return r.State == Waiting && r.WaitsFor != "" && !r.isWoken() }

// IsInWait is IsSuspended without the jobs whose wait has run out. The timer of a wait for jobs only polls them.
func (r *Record) IsInWait(now time.Time) bool {
	wait := r.Notes.Wait.Type
	return r.IsSuspended() && (r.Due.After(now) || wait == TypeJob || wait == TypeAny && r.Flow.Any.Deadline.After(now))
}

// isWoken reports whether the wait has ended early. An earlier release stores a signal without saying so.
func (r *Record) isWoken() bool {
	return r.Woken || r.WaitsFor != "" && (r.hasAwaitedSignal() || r.hasReadyCase())
}

func (r *Record) hasAwaitedSignal() bool {
	s, arrived := r.Notes.Signals[r.Notes.Wait.Name]
	return r.Notes.Wait.Type == TypeSignal && arrived && s.Mismatch == ""
}

// HasWaitRunOut reports whether the job's last wait is over, given the timer that has delivered its message.
func (r *Record) HasWaitRunOut(timer string, now time.Time) bool {
	w := r.Notes.Wait
	return w.Timer != "" && (w.Timer == timer || now.Sub(w.Until) > MaxClockSkew)
}

func (r *Record) isAwaiting(signal string) bool {
	return r.Notes.Wait.Type == TypeSignal && r.Notes.Wait.Name == signal
}

// wake ends the wait early.
func (r *Record) wake() {
	r.Woken = true
	if r.WaitsFor != "" {
		r.WaitsFor = ""
		r.Error = ""
		r.Due = time.Time{}
	}
}

// Suspend ends a run until a wait is over.
type Suspend struct {
	Wait Wait
	// Any and Try are set for the waits of their type.
	Any *AnyWait
	Try *Try
	// Error says what is wrong meanwhile, if anything.
	Error string
}

func (e Suspend) applyInRun(r *Record, now time.Time) {
	r.pause(DueAfter(now, e.Wait.Until.Sub(now)))
	r.Notes.Wait = e.Wait
	r.WaitsFor = string(e.Wait.Type) + " " + e.Wait.Name
	r.Woken = false
	r.Error = e.Error
	if e.Any != nil {
		r.replaceAnyWait(*e.Any, now)
	}
	if e.Try != nil {
		r.Flow.Try = *e.Try
		r.Step = e.Try.Key
	}
	if r.isWoken() { // Something has arrived since the run looked.
		r.wake()
	}
}

// ExplainMismatch returns the error of a job that is suspended although a signal has arrived.
func ExplainMismatch(key, mismatch string) string {
	return fmt.Sprintf("the value of the signal %.200s does not match the type that the handler expects, so send it again: %s", key, mismatch)
}

// Explain says why a waiting job makes no progress.
type Explain struct{ Incarnation, Error string }

func (e Explain) apply(r *Record, _ time.Time) error {
	if r.State != Waiting || r.IsOtherIncarnation(e.Incarnation) || r.Error == e.Error {
		return ErrNoChange
	}
	r.Error = e.Error
	return nil
}

// Wake makes a job try a step again now, or look again at a signal that its handler could not decode.
type Wake struct{}

func (Wake) apply(r *Record, _ time.Time) error {
	if !r.CanBeWoken() {
		return ErrNoChange
	}
	r.wake()
	return nil
}

// CanBeWoken reports whether [Wake] applies.
func (r *Record) CanBeWoken() bool {
	hasMismatch := func(key string) bool { return r.Notes.Signals[key].Mismatch != "" }
	w := r.Notes.Wait
	return r.IsSuspended() && (w.Type == TypeRetry || w.Type == TypeSignal && hasMismatch(w.Name) ||
		r.isAwaitingAny() && slices.ContainsFunc(r.Flow.Any.Signals, hasMismatch))
}

// Signal delivers a value to a job.
type Signal struct {
	Key    string
	Value  json.RawMessage
	Digest string
	// MaxBytes is the size limit of a record.
	MaxBytes int
}

func (e Signal) apply(r *Record, now time.Time) error {
	first, exists := r.Notes.Signals[e.Key]
	switch {
	case !r.IsJob():
		return ErrNotFound
	case first.TimedOut:
		return ErrTimeout
	case exists && first.Digest == e.Digest:
		return ErrNoChange
	case exists && first.Mismatch == "":
		return fmt.Errorf("the job has already received a different value: %w", outcome.ErrDuplicate)
	case !r.Allows(ActionSignal, now):
		return r.Refuse(ActionSignal, now)
	case r.isAwaiting(e.Key) && now.After(r.Notes.Wait.Until):
		// Only the job stores the timeout, so that a sender whose clock is ahead cannot cut the wait short.
		return ErrTimeout
	}
	r.setSignal(e.Key, SignalOutcome{
		Value:  e.Value,
		Digest: e.Digest,
		At:     now.UnixMilli(),
		Micros: now.UnixMicro() % 1000,
		Order:  r.Revision,
		Unread: true,
		Late:   r.isLate(e.Key, now),
	})
	if r.IsActive() && (r.isAwaiting(e.Key) || r.isAwaitingAny() && slices.Contains(r.Flow.Any.Signals, e.Key)) {
		r.wake()
	}
	running := *r
	running.DropSpareInput()
	encoded, err := Encode(&running)
	if err == nil && len(encoded)+min(Reserve, e.MaxBytes/4) > e.MaxBytes {
		return fmt.Errorf("%w: the signals of a job share %d bytes with its first steps: send a reference to the data",
			outcome.ErrTooLarge, e.MaxBytes)
	}
	return err
}

func (r *Record) setSignal(key string, s SignalOutcome) {
	if r.isAwaiting(key) {
		s.Since = r.Notes.Wait.Since.UnixMilli()
	}
	r.Notes.Signals = WithEntry(r.Notes.Signals, key, s)
}

// TimeOut stores that a run has stopped waiting for a signal, unless a usable value has arrived. The compare-and-swap on
// the record decides between the two.
type TimeOut struct{ Key string }

func (e TimeOut) applyInRun(r *Record, now time.Time) {
	if s, arrived := r.Notes.Signals[e.Key]; !arrived || s.Mismatch != "" {
		r.setSignal(e.Key, SignalOutcome{TimedOut: true, At: now.UnixMilli()})
	}
}

// Judge stores whether a handler can decode the value of a signal. Mismatch is empty if it can.
type Judge struct{ Key, Digest, Mismatch string }

func (e Judge) applyInRun(r *Record, _ time.Time) {
	if s := r.Notes.Signals[e.Key]; s.Digest == e.Digest {
		s.Mismatch = e.Mismatch
		r.Notes.Signals = WithEntry(r.Notes.Signals, e.Key, s)
	}
}

// Await tells a job that another one needs its outcome. If Timer is set, the end of the job fires it.
type Await struct{ Waiter, Timer string }

// noTimer is the entry of a waiter that only needs the outcome to be retained. An earlier release fires it, to no effect.
const noTimer = "none"

// maxListedWaiters is the number of waiters from which those without a timer share [Notes.Awaited]. Otherwise, each of the
// thousands of jobs that can await a shared one would rewrite and grow its record.
const maxListedWaiters = 32

func (e Await) apply(r *Record, now time.Time) error {
	switch timer, isListed := r.Notes.Waiters[e.Waiter]; {
	case r.Phase(now).HasStopped():
		return ErrEnded
	case isListed && (e.Timer == "" || e.Timer == timer), e.Timer == "" && r.Notes.Awaited:
		return ErrNoChange
	case e.Timer == "" && len(r.Notes.Waiters) >= maxListedWaiters:
		r.Notes.Awaited = true
	default:
		r.Notes.Waiters = WithEntry(r.Notes.Waiters, e.Waiter, cmp.Or(e.Timer, noTimer))
	}
	return nil
}
