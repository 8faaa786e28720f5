package jobrecord

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// This file tracks which signals a job has received.
//
// Only the handler knows whether it waits again after a timeout of AwaitAny. A signal that misses such a wait is therefore
// stored like any other, but is marked as late, and its sender waits to learn whether the job receives it.
// If the job is in another wait by then, the signal counts as early for a later one, as in a loop that sleeps between rounds.

const (
	// deadlineMargin covers a timer that ends its wait slightly early.
	deadlineMargin = 200 * time.Millisecond
	// maxMissed bounds [Flow.Missed], because a loop may use new names in each iteration.
	maxMissed = 64
)

// isLate reports whether the last wait that has listed a signal may have timed out.
func (r *Record) isLate(key string, now time.Time) bool {
	switch {
	case r.isAwaiting(key):
		return false
	case slices.Contains(r.Flow.Any.Signals, key):
		return r.mayHaveTimedOut(now)
	}
	return slices.Contains(r.Flow.Missed, key)
}

// IsInLaterWait reports whether the handler has chosen to wait again since the wait that a late signal has missed. The
// missed wait itself does not count, because the signal has ended it.
func (r *Record) IsInLaterWait() bool { return r.IsSuspended() && r.Notes.Wait.Type != TypeRetry }

// mayHaveTimedOut reports whether the deadline of [Flow.Any] has passed, and no case is known to have won it.
func (r *Record) mayHaveTimedOut(now time.Time) bool {
	if !r.IsSuspended() || !r.isAwaitingAny() {
		now = now.Add(deadlineMargin)
	}
	hasWon := func(c Checkpoint) bool { return c.Type == TypeAny && c.Name == r.Flow.Any.Name && c.Note != "" }
	return now.After(r.Flow.Any.Deadline) && !slices.ContainsFunc(r.Finished, hasWon)
}

// replaceAnyWait remembers the signals for which the previous wait has timed out.
func (r *Record) replaceAnyWait(next AnyWait, now time.Time) {
	missed := slices.Clone(r.Flow.Missed)
	if r.mayHaveTimedOut(now) {
		missed = append(missed, r.Flow.Any.Signals...)
	}
	missed = slices.DeleteFunc(missed, func(key string) bool { return slices.Contains(next.Signals, key) })
	r.Flow.Missed = missed[max(len(missed)-maxMissed, 0):]
	r.Flow.Any = next
}

func (r *Record) markTaken(keys []string) {
	for _, key := range keys {
		if s := r.Notes.Signals[key]; s.Unread {
			s.Unread = false
			r.Notes.Signals = WithEntry(r.Notes.Signals, key, s)
		}
	}
}

// carrySignals keeps only the values that the round has not received, which frees the other names.
func (r *Record) carrySignals(taken []string) {
	carried := map[string]SignalOutcome{}
	for key, s := range r.Notes.Signals {
		if !s.TimedOut && !slices.Contains(taken, key) {
			s.Unread = true
			s.Since = 0
			carried[key] = s
		}
	}
	r.Notes.Signals = carried
}

// ListUnreadSignals returns the sorted keys of the signals that the handler has not received.
func (r *Record) ListUnreadSignals() (keys []string) {
	for key, s := range r.Notes.Signals {
		if s.Unread {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// ListUnreceived returns an entry of the timeline for each queue with pending values, and for each unread signal.
func (r *Record) ListUnreceived() (all []Checkpoint) {
	at := r.Changed.UnixMilli()
	for _, key := range slices.Sorted(maps.Keys(r.Flow.Queues)) {
		if q := r.Flow.Queues[key]; q.Pending() > 0 {
			note := fmt.Sprintf("the job has not received the last %d of %d values", q.Pending(), q.Pushed)
			all = append(all, Checkpoint{Type: TypeSkip, Name: key, At: at, Note: note})
		}
	}
	for _, key := range r.ListUnreadSignals() {
		note := "no wait has received this signal"
		if r.Notes.Signals[key].Late {
			note = "this signal came after the deadline of its wait"
		}
		all = append(all, Checkpoint{Type: TypeSignal, Name: key, At: at, Note: note})
	}
	return all
}
