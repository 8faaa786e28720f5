package jobmeter

import (
	"cmp"
	"net/http"
	"slices"

	"github.com/catga/catga-go/internal/job/jobrecord"
)

// This file has no clock and does no I/O.

// Counter is an index of [Counts]. Nodes exchange those as JSON arrays, so a new counter goes at the end.
type Counter int

// cluster.JobStats documents the exported counters.
const (
	Done Counter = iota
	Failed
	Rejected
	Undone
	TimedOut
	Canceled
	FailedSteps
	FailedUndos
	MissedSignals
	continued // Rounds that have succeeded without ending their job.
	suspended // Jobs that have reached their first wait.
	numCounters
)

// Counts holds a value for each [Counter].
type Counts [numCounters]uint64

func (c *Counts) add(o Counts) {
	for i, n := range o {
		c[i] += n
	}
}

func (c *Counts) successes() uint64 { return c[Done] + c[continued] }

// faults counts the failures that no application expects.
func (c *Counts) faults() uint64 { return c[Failed] + c[Undone] }

// failures adds those of which some are normal, such as declined cards and abandoned carts.
func (c *Counts) failures() uint64 { return c.faults() + c[Rejected] + c[TimedOut] }

// typicalFailure returns the most common failure, so that the example of an outage is not a declined card.
func (c *Counts) typicalFailure() Counter {
	return slices.MaxFunc([]Counter{Failed, Undone, TimedOut, Rejected}, func(a, b Counter) int { return cmp.Compare(c[a], c[b]) })
}

// One success makes up for three faults, or for nine other failures.
const successWeight, faultWeight = 9, 3

// deficit is positive if over 75 % of the jobs have had a fault, or over 90 % any failure.
func (c *Counts) deficit() int {
	return int(c.failures()) + (faultWeight-1)*int(c.faults()) - successWeight*int(c.successes())
}

// classifyChange returns the counter that a write of a record increments, if any.
func classifyChange(before, after *jobrecord.Record) (Counter, bool) {
	switch wait := after.Notes.Wait.Type; {
	case before.State.Ended(), !after.IsJob():
		return 0, false
	case before.Replaying && after.IsRetryable(): // The retry of a failed job was taken back.
		return 0, false
	case after.State.Ended():
		return classifyEnd(before, after), true
	case before.State != jobrecord.Running:
		return 0, false
	case before.Life.Round != after.Life.Round:
		return continued, true
	default:
		return suspended, before.Notes.Wait.Type == "" && after.IsSuspended() && wait != jobrecord.TypeRetry
	}
}

// classifyEnd goes by the cause, so that a declined card is a rejection whether or not undos have followed it.
func classifyEnd(before, after *jobrecord.Record) Counter {
	switch {
	case after.State == jobrecord.Done:
		return Done
	case after.State == jobrecord.Canceled:
		return Canceled
	case before.Run == "": // No handler has chosen the code.
		return Failed
	case after.Code == http.StatusRequestTimeout:
		return TimedOut
	case jobrecord.IsRejection(after.Code):
		return Rejected
	case after.Flow.Undo.Done && !slices.ContainsFunc(after.Finished, isSkippedUndo):
		return Undone
	}
	return Failed
}

func isSkippedUndo(c jobrecord.Checkpoint) bool {
	return c.Type == jobrecord.TypeUndo && c.Note == jobrecord.NoteSkipped
}

// listMissedSignals returns the signals that a job which has just ended will never receive, unless that is to be expected:
// the job was canceled, was rejected before it could miss a signal, or the signal came after the deadline of its wait.
func listMissedSignals(before, after *jobrecord.Record, end Counter) []string {
	if !after.IsFinal() || end == Canceled || end == Rejected && !mayHaveWaitedInVain(before) {
		return nil
	}
	return slices.DeleteFunc(after.ListUnreadSignals(), func(key string) bool { return after.Notes.Signals[key].Late })
}

func mayHaveWaitedInVain(r *jobrecord.Record) bool {
	for _, s := range r.Notes.Signals {
		if s.TimedOut {
			return true
		}
	}
	return len(r.Flow.Any.Signals) > 0
}

// hasFailedAttempt reports whether a write ends a run with an error.
func hasFailedAttempt(before, after *jobrecord.Record) bool {
	return before.State == jobrecord.Running && after.State == jobrecord.Waiting && after.Error != ""
}
