package jobs

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/catga/catga-go/internal/job/jobrecord"
)

// waitTracker relates the waits of a handler to the one in which an earlier run has suspended the job. A wait that has
// begun keeps its start and its deadline, however often the handler reaches it. Only the handler's goroutine uses it.
type waitTracker struct {
	loaded           *record         // the record as the run has found it
	incarnation      string          // of the job
	isOver           bool            // whether the wait in loaded has run out or was ended
	hasPassedJobWait bool            // whether the handler has passed that wait, if it is for jobs
	consumed         map[string]bool // the signals and jobs that have won a wait of AwaitAny, by the ID of their case
}

func (t *waitTracker) newTimerName() string { return t.incarnation + "-" + newIncarnation() }

// planWait returns a wait that ends after d. If an earlier run has begun the same wait, it keeps its timer and deadline.
func (t *waitTracker) planWait(typ jobrecord.CheckpointType, name string, d time.Duration, now time.Time) jobrecord.Wait {
	if w := t.loaded.Notes.Wait; w.Type == typ && w.Name == name && !t.isOver {
		return w
	}
	now = now.UTC()
	return jobrecord.Wait{Type: typ, Name: name, Timer: t.newTimerName(), Since: now, Until: now.Add(min(d, jobrecord.MaxDelay))}
}

// planSignalWait is planWait for a signal. A wait that a value of the wrong type has interrupted keeps its deadline.
func (t *waitTracker) planSignalWait(key string, timeout time.Duration, now time.Time) jobrecord.Wait {
	w := t.planWait(jobrecord.TypeSignal, key, timeout, now)
	if begun := t.loaded.Notes.Wait; begun.Type == jobrecord.TypeSignal && begun.Name == key {
		w.Since = begun.Since
		w.Until = begun.Until
	}
	return w
}

// planJobWait chooses the one unfinished job that will wake this one, so that children do not contend for a counter.
// Jobs tend to finish in the order of their starts, so the first choice is the last one. Later choices are random, which
// halves the number of unfinished jobs on average, whatever their order is.
func (t *waitTracker) planJobWait(pending []string, now time.Time) jobrecord.Wait {
	id, since := pending[len(pending)-1], now.UTC()
	if last := t.loaded.Notes.Wait; last.Type == jobrecord.TypeJob && !t.hasPassedJobWait {
		since = last.Since
		if slices.Contains(pending, last.Name) {
			id = last.Name
		} else {
			id = pending[rand.IntN(len(pending))]
		}
	}
	w := t.planWait(jobrecord.TypeJob, id, pollInterval(now.Sub(since)), now)
	w.Since = since
	return w
}

// hasRunOut reports whether the timer of a wait has started this run because it was due, and not because it was fired.
func (t *waitTracker) hasRunOut(w jobrecord.Wait) bool {
	begun := t.loaded.Notes.Wait
	return t.isOver && t.loaded.IsSuspended() && begun.Type == w.Type && begun.Name == w.Name
}

// passJobWait notes that the handler has passed the wait for jobs of an earlier run, and reports whether that is new.
func (t *waitTracker) passJobWait() (isFirst bool) {
	isFirst = !t.hasPassedJobWait
	t.hasPassedJobWait = true
	return isFirst
}

// consume notes that a case has won. Only a queue can win again.
func (t *waitTracker) consume(c Case) {
	if c.source == sourcePush {
		return
	}
	if t.consumed == nil {
		t.consumed = map[string]bool{}
	}
	t.consumed[c.id()] = true
}

func (t *waitTracker) isConsumed(c Case) bool { return t.consumed[c.id()] }
