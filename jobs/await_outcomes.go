package jobs

import (
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strconv"
	"sync"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

// jobOutcome is what a job stores about another one that it has awaited.
type jobOutcome struct {
	Kind   string          `json:"kind"`
	State  jobrecord.State `json:"state"`
	Node   string          `json:"node,omitempty"`
	Result json.RawMessage `json:"result,omitempty"`
	Error  string          `json:"error,omitempty"`
	Code   int             `json:"code,omitempty"`
	// Reopened is the field of that name in the record of the waiting job.
	Reopened int64 `json:"reopened,omitempty"`
}

func outcomeOf(j *record) jobOutcome {
	return jobOutcome{Kind: j.Kind, State: j.State, Node: j.Node, Result: j.Result, Error: j.Error, Code: j.Code}
}

func outcomeKey(id string) string { return outcomePrefix + wire.JobKey(id) }

// outcomeTracker knows the outcomes of the jobs that a run awaits. A stored outcome is final, unless it is a failure that
// can be repaired and the waiting job has been retried since.
type outcomeTracker struct {
	id, identity string  // of the waiting job
	loaded       *record // its record as the run has found it
	reopened     int64   // see jobrecord.Record.Reopened
	checkpoints  *checkpointSet

	passed sync.Map              // has the IDs of the jobs whose outcomes a wait has given to the handler
	listed map[string]awaitedJob // the jobs of the waits of AwaitAny; only the handler's goroutine uses it
}

// lookUp returns the latest stored outcome of a job, or nil, and the key for the next one. A checkpoint is never
// replaced, so the outcomes that follow a failure get numbered keys.
func (t *outcomeTracker) lookUp(id string) (latest json.RawMessage, nextKey string) {
	first := outcomeKey(id)
	nextKey = first
	for n := 2; ; n++ {
		data, ok := t.checkpoints.lookUp(nextKey)
		if !ok {
			return latest, nextKey
		}
		latest = data
		nextKey = first + " " + strconv.Itoa(n)
	}
}

// find returns the outcome of a job that AwaitJobs has stored.
func (t *outcomeTracker) find(id string) (o jobOutcome, ok bool, err error) {
	data, _ := t.lookUp(id)
	if data == nil {
		return o, false, nil
	}
	err = json.Unmarshal(data, &o)
	return o, true, err
}

// isSettled reports whether the run has an outcome of a job that it need not collect again.
func (t *outcomeTracker) isSettled(id string) bool {
	if t.reopened == 0 || t.loaded.IsUndoing() { // A replay for undos must see what the handler saw.
		data, _ := t.lookUp(id)
		return data != nil
	}
	o, ok, _ := t.find(id)
	return ok && (o.State != jobrecord.Failed || jobrecord.IsRejection(o.Code) || o.Reopened == t.reopened)
}

// encode returns the step that stores the outcome of a job.
func (t *outcomeTracker) encode(id string, o jobOutcome) (key string, data json.RawMessage, err error) {
	o.Reopened = t.reopened
	_, key = t.lookUp(id)
	data, err = json.Marshal(o)
	return key, data, err
}

// markPassed notes that a wait has given the outcomes of some jobs to the handler.
func (t *outcomeTracker) markPassed(ids []string) {
	for _, id := range ids {
		t.passed.Store(id, true)
	}
}

// checkAwaitedID returns the result of starting an ID whose outcome the handler has stored. Such a start never runs anything:
// the child may have expired, and must not run again whenever its parent resumes.
func (t *outcomeTracker) checkAwaitedID(e jobrecord.Start, o jobOutcome) error {
	isNewRound := t.loaded.Life.Continuations > 0 && !t.checkpoints.hasChild(e.ID)
	wantsNewJob := isNewRound || e.ReplacesFailed && o.State != jobrecord.Done
	if _, followsWait := t.passed.Load(e.ID); followsWait && wantsNewJob {
		return cluster.Permanent(outcome.Conflict(errors.New(
			"the handler has already awaited a job with this ID, and would see its outcome again: use a new ID, or call Continue first")))
	}
	return jobrecord.ErrExists
}

// lacksOutcomes reports whether this round has started or awaited a job whose outcome it has not collected.
func (t *outcomeTracker) lacksOutcomes() bool {
	ids := slices.Concat(t.loaded.Flow.Any.Jobs, slices.Collect(maps.Keys(t.listed)))
	for _, c := range t.checkpoints.listAllChildren() {
		if c.Type != jobrecord.TypeContinue {
			ids = append(ids, c.Name)
		}
	}
	return slices.ContainsFunc(ids, func(id string) bool { return !t.isSettled(id) })
}
