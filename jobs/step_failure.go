package jobs

import (
	"encoding/json"
	"errors"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/risk"
)

// A handler that continues after a step has failed has taken a branch, and every later run must take the same one. Such
// a failure is therefore kept: it is stored before the handler causes its next effect, and later runs get it instead of
// executing the step.
//
// A handler may also continue only to return the error afterwards, as a loop over items does. It then expects a retry
// to execute the step again, so the failure is forgotten.
//
// Checkpoints are never replaced, so each step has a log of entries that are numbered from 1. An entry is a storedError,
// or null to forget the entries before it.
//
// A failed step is stored only if the handler continues. Storing every failure would make retries useless, and storing
// none would repeat a step after its fallback has run.

// maxStuckAttempts is how many attempts fail with an error that comes from no step before the kept failures are suspected.
// It is the default number of retries, so with that or a lower one, only the last attempt executes those steps again.
const maxStuckAttempts = 10

// failureTracker decides which failures of steps and waits later runs see again. The entries for those are deferred
// before the handler continues. It is safe for concurrent use.
type failureTracker struct {
	checkpoints *checkpointSet
	exhausted   atomic.Pointer[jobrecord.Try] // the step of TryStep that has given up, until the handler proceeds

	mu      sync.Mutex
	logs    map[string]*failureLog
	seen    []seenFailure
	pending int  // the number of failures at the end of seen that the handler has not gone past
	waits   int  // the number of waits that the handler has reached
	unsaved bool // whether a kept failure may not be stored yet
}

// failureLog is the state of the log of one step.
type failureLog struct {
	entries int
	replays []*storedError // those that this run has yet to return
}

// seenFailure is an error that a step has returned in this run.
type seenFailure struct {
	key      string
	err      error
	times    int
	waits    int // see failureTracker.waits
	replayed bool
}

// hasCaused reports whether err wraps or quotes the failure.
func (f seenFailure) hasCaused(err error) bool {
	return errors.Is(err, f.err) || f.err.Error() != "" && strings.Contains(err.Error(), f.err.Error())
}

func failureKey(key string, n int) string { return failurePrefix + strconv.Itoa(n) + " " + key }

// load reads the logs among the stored steps. It must be called before the handler starts.
func (t *failureTracker) load(steps map[string]json.RawMessage) {
	for first := range steps {
		key, ok := strings.CutPrefix(first, failureKey("", 1))
		if !ok {
			continue
		}
		log := t.logOf(key)
		for data := steps[first]; data != nil; data = steps[failureKey(key, log.entries+1)] {
			log.entries++
			var e *storedError
			if json.Unmarshal(data, &e) != nil || e == nil || len(e.Causes) == 0 {
				log.replays = nil
			} else {
				log.replays = append(log.replays, e)
			}
		}
	}
}

func (t *failureTracker) logOf(key string) *failureLog {
	if t.logs == nil {
		t.logs = map[string]*failureLog{}
	}
	if t.logs[key] == nil {
		t.logs[key] = &failureLog{}
	}
	return t.logs[key]
}

// add records a new failure.
func (t *failureTracker) add(key string, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if last := len(t.seen) - 1; t.pending > 0 && t.seen[last].key == key && t.seen[last].err.Error() == err.Error() {
		t.seen[last].times++
		return
	}
	t.seen = append(t.seen, seenFailure{key: key, err: err, times: 1, waits: t.waits})
	t.pending++
}

// dropPending forgets the failures of a step that the handler has repeated until it succeeded.
func (t *failureTracker) dropPending(key string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	first := len(t.seen) - t.pending
	rest := slices.DeleteFunc(t.seen[first:], func(f seenFailure) bool { return f.key == key })
	t.seen = t.seen[:first+len(rest)]
	t.pending = len(rest)
}

// replay returns the error that an earlier run got from this call of a step, or nil.
func (t *failureTracker) replay(key string) error {
	t.exhausted.Store(nil)
	t.mu.Lock()
	defer t.mu.Unlock()
	log := t.logs[key]
	if log == nil || len(log.replays) == 0 {
		return nil
	}
	e := log.replays[0]
	if e.Times > 1 {
		e.Times--
	} else {
		log.replays = log.replays[1:]
	}
	t.seen = slices.Insert(t.seen, len(t.seen)-t.pending, seenFailure{key: key, err: e, waits: t.waits, replayed: true})
	return e
}

// keep is called when the handler continues with the step with the given key, or with anything else if that is empty.
// It reports whether failures have to be stored before this has an effect.
func (t *failureTracker) keep(key string) bool {
	t.exhausted.Store(nil)
	t.mu.Lock()
	defer t.mu.Unlock()
	pending := t.seen[len(t.seen)-t.pending:]
	if key != "" && !slices.ContainsFunc(pending, func(f seenFailure) bool { return f.key != key }) {
		return t.unsaved && t.checkpoints.hasDeferredSteps() // The handler only tries the same step again.
	}
	for _, f := range pending {
		e := newStoredError(f.err)
		if f.times > 1 {
			e.Times = f.times
		}
		t.appendToLog(f.key, e)
		t.unsaved = true
	}
	t.pending = 0
	return t.unsaved && t.checkpoints.hasDeferredSteps()
}

// reachWait is keep for a wait, which has no effect before the next write.
func (t *failureTracker) reachWait() {
	t.keep("")
	t.mu.Lock()
	defer t.mu.Unlock()
	t.waits++
}

// appendToLog adds an entry to the next write of the run. The caller must hold the tracker's lock.
func (t *failureTracker) appendToLog(key string, e *storedError) {
	log := t.logOf(key)
	log.entries++
	data, _ := json.Marshal(e) // It holds only strings and valid JSON.
	t.checkpoints.deferStep(failureKey(key, log.entries), data)
}

// forgetUnhandled forgets the kept failures that the handler turns out not to have dealt with, and returns them. See
// selectForgotten.
func (t *failureTracker) forgetUnhandled(err error, noOtherCause bool) (forgotten []seenFailure, isCertain bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	kept := t.seen[:len(t.seen)-t.pending]
	forgotten, isCertain = selectForgotten(kept, t.seen[len(kept):], err, noOtherCause)

	var keys []string
	for _, f := range forgotten {
		keys = append(keys, f.key)
	}
	slices.Sort(keys)
	for _, key := range slices.Compact(keys) {
		t.appendToLog(key, nil)
	}
	return forgotten, isCertain
}

// markExhausted notes that the handler gets the last failure of a step of TryStep.
func (t *failureTracker) markExhausted(try jobrecord.Try) { t.exhausted.Store(&try) }

// reopenExhausted lets a retry of the job execute a step again whose last failure the handler has returned as err.
func (t *failureTracker) reopenExhausted(err error) {
	try := t.exhausted.Load()
	if try != nil && (errors.Is(err, ErrStepFailed) || strings.Contains(err.Error(), ErrStepFailed.Error())) {
		t.checkpoints.deferStep(returnedKey(*try), trueValue())
	}
}

// reviewFailures settles which failures the next run sees again, given the error that the handler has returned.
func (r *run) reviewFailures(err error, forGood, interrupted bool) {
	if r.undo.armed.Load() && forGood {
		return // The job cannot be retried, and the replay for its undos has to take the same branches.
	}

	if !isRejection(err) {
		isStuck := r.begin.Attempt > 1 && !r.steps.progressed.Load() && !interrupted && outcome.AsSnoozed(err) == nil
		isLastChance := r.begin.Attempt == r.retries || r.begin.Attempt%maxStuckAttempts == 0
		forgotten, isCertain := r.failures.forgetUnhandled(err, isStuck && isLastChance)
		if len(forgotten) > 0 && !isCertain {
			r.node.Config().Log.Warn("a job handler went on after a step had failed, and the step will run again because the "+
				"attempt has failed: return the step's error wrapped with %w, or use jobs.TryStep, whose last failure is final",
				"id", r.id, "kind", r.begin.Kind, "step", jobrecord.Truncate(forgotten[0].key, 200), risk.Attr())
		}
	}
	if forGood {
		r.failures.reopenExhausted(err)
	}
}

// selectForgotten returns the kept failures that a retry should not see, given the failures that the handler has not gone
// past and the error that it has returned. isCertain reports that the error is made of exactly these.
//
// An error that comes from no step may be a summary of failed steps, or unrelated, and nothing tells the two apart. The
// failures are kept unless noOtherCause says that this has not helped, and no failure is pending that could be the cause.
func selectForgotten(kept, pending []seenFailure, err error, noOtherCause bool) (forgotten []seenFailure, isCertain bool) {
	isReturned := func(f seenFailure) bool { return f.hasCaused(err) }
	last := slices.DeleteFunc(slices.Clone(pending), func(f seenFailure) bool { return !isReturned(f) })
	first := slices.IndexFunc(kept, func(f seenFailure) bool {
		// Two steps can fail in the same way, and the later one explains the error just as well.
		return isReturned(f) && !slices.ContainsFunc(last, func(l seenFailure) bool { return f.hasCaused(l.err) })
	})
	switch {
	case first >= 0: // A handler that returns one failure of a loop has not dealt with the others either.
		forgotten = slices.DeleteFunc(slices.Clone(kept), func(f seenFailure) bool { return f.waits < kept[first].waits })
		return forgotten, !slices.ContainsFunc(forgotten, func(f seenFailure) bool { return f.replayed || !isReturned(f) })
	case len(pending) == 0 && noOtherCause:
		return kept, false
	}
	return nil, true
}

const maxCauses, maxCauseBytes = 8, 1 << 10

// storedError stands in for the error of an earlier run, so that a handler which inspects it takes the same branch.
type storedError struct {
	Causes []storedCause `json:"causes"` // the error itself, followed by those that it wraps
	// Times is how often in a row the step has failed like this, if more than once.
	Times int `json:"times,omitempty"`
}

type storedCause struct {
	Type  string          `json:"type"`
	Text  string          `json:"text"`
	Value json.RawMessage `json:"value,omitempty"` // only if it can be decoded to an error with the same text
}

func newStoredError(err error) *storedError {
	if stored, ok := err.(*storedError); ok { //nolint:errorlint // a wrapped one is a new error
		return &storedError{Causes: stored.Causes}
	}
	e := &storedError{}
	for queue := []error{err}; len(queue) > 0 && len(e.Causes) < maxCauses; queue = queue[1:] {
		if queue[0] == nil {
			continue
		}
		cause := describeCause(queue[0])
		cause.Value = encodeError(queue[0])
		e.Causes = append(e.Causes, cause)
		switch wrapper := queue[0].(type) { //nolint:errorlint // this is the walk that errors.As does
		case interface{ Unwrap() error }:
			queue = append(queue, wrapper.Unwrap())
		case interface{ Unwrap() []error }:
			queue = append(queue, wrapper.Unwrap()...)
		}
	}
	return e
}

func describeCause(err error) storedCause {
	return storedCause{Type: reflect.TypeOf(err).String(), Text: jobrecord.Truncate(err.Error(), maxCauseBytes)}
}

// encodeError returns the JSON encoding of err, or nil if that does not preserve it.
func encodeError(err error) (data json.RawMessage) {
	defer func() {
		if recover() != nil { // The decoded copy lacks an unexported field that its Error method needs.
			data = nil
		}
	}()
	data, failure := json.Marshal(err)
	decoded := reflect.New(reflect.TypeOf(err))
	if failure != nil || len(data) > maxCauseBytes || json.Unmarshal(data, decoded.Interface()) != nil {
		return nil
	}
	if copied, ok := decoded.Elem().Interface().(error); !ok || copied.Error() != err.Error() {
		return nil
	}
	return data
}

// Error returns the text of the original error.
func (e *storedError) Error() string { return e.Causes[0].Text }

// Is reports whether the original error wrapped one with the type and the text of target.
func (e *storedError) Is(target error) bool {
	want := describeCause(target)
	return slices.ContainsFunc(e.Causes, func(c storedCause) bool { return c.Type == want.Type && c.Text == want.Text })
}

// As decodes the first wrapped error that has the type to which target points.
func (e *storedError) As(target any) bool {
	want := reflect.TypeOf(target).Elem().String()
	return slices.ContainsFunc(e.Causes, func(c storedCause) bool {
		return c.Type == want && c.Value != nil && json.Unmarshal(c.Value, target) == nil
	})
}
