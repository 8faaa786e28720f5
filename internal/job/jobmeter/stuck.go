package jobmeter

import (
	"cmp"
	"slices"
	"time"

	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/policy/retry"
)

// This file has no clock and does no I/O.

// maxText limits the bytes of an error or a name in a report.
const maxText = 512

// Example is a job for an operator to look at.
type Example struct {
	ID    string
	Name  string    `json:",omitempty"` // of the step, the undo or the missed signals
	Error string    `json:",omitempty"`
	At    time.Time // when it last failed
}

func newExample(id, name, text string, at time.Time) Example {
	return Example{ID: id, Name: jobrecord.Truncate(name, maxText), Error: jobrecord.Truncate(text, maxText), At: at}
}

func latest(a, b Example) Example {
	if b.At.After(a.At) {
		return b
	}
	return a
}

// Stuck is a job whose undo, or whose step of TryStep, has failed repeatedly.
type Stuck struct {
	Example
	Problem   Problem
	Attempts  int
	Since     time.Time
	Due       time.Time `json:",omitzero"`  // of the next attempt, if that is known
	Exhausted bool      `json:",omitempty"` // No attempt follows without an operator.
}

// FindStuck reports whether a record is that of such a job.
func FindStuck(r *jobrecord.Record) (s Stuck, found bool) {
	switch {
	case r.IsFinal():
	case r.IsUndoing():
		s = describeUndo(r)
	case r.Notes.Wait.Type == jobrecord.TypeRetry:
		s = describeStep(r)
	}
	return s, s.Exhausted || s.Attempts >= retry.RepeatedAttempts
}

func describeUndo(r *jobrecord.Record) Stuck {
	undo := r.Flow.Undo
	s := Stuck{Problem: UndoFailing, Since: time.UnixMilli(undo.Since).UTC(), Due: r.NextRun()}
	for _, a := range slices.Backward(r.Attempts) {
		if a.Failed > undo.Since {
			s.Example = newExample(r.ID, undo.Failing, a.Error, time.UnixMilli(a.Failed))
			s.Attempts = min(a.Number, r.Attempt) // The entry may have begun with the attempts of the handler.
			break
		}
	}
	if r.State == jobrecord.Failed {
		s.Example = newExample(r.ID, undo.Failing, r.Error, cmp.Or(s.At, s.Since))
		s.Attempts = r.Attempt
		s.Exhausted = true
	}
	return s
}

func describeStep(r *jobrecord.Record) Stuck {
	try, lastError := r.Flow.Try, ""
	switch {
	case r.IsSuspended():
		lastError = r.Error
	case r.State == jobrecord.Running && !r.Notes.Paged && len(r.Finished) > 0:
		// The wait stays in the record after the step has succeeded, so only the timeline tells that it has not.
		if last := r.Finished[len(r.Finished)-1]; last.Type == jobrecord.TypeRetry && last.Name == try.Key {
			lastError = last.Note
		}
	}
	if lastError == "" {
		return Stuck{}
	}
	return Stuck{
		Example:  newExample(r.ID, try.Key, lastError, r.Notes.Wait.Since),
		Problem:  StepFailing,
		Attempts: try.Failures,
		Since:    cmp.Or(try.Since, r.Notes.Wait.Since),
		Due:      try.Due,
	}
}

// IsPersistent reports whether the failures are more than ordinary retries.
func (s Stuck) IsPersistent(now time.Time) bool {
	return s.Exhausted || retry.IsPersistent(s.Attempts, now.Sub(s.Since))
}

// isOutdated reports whether a node may forget the job, which has probably continued on another one.
func (s Stuck) isOutdated(now time.Time) bool {
	if s.Exhausted {
		return now.Sub(s.At) > jobrecord.LongRetention
	}
	return now.Sub(cmp.Or(s.Due, s.At)) > time.Hour
}
