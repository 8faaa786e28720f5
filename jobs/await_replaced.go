package jobs

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

// A start can give an ID to a new job or to a series before a waiter has read the outcome of the old job. So it first
// copies that outcome to an entry of its own, and a waiter remembers the name of the outcome that it waits for.

// preserveOutcome stores the copies for a job that is about to be replaced. newParent is the job that does so, if any.
func (s *store) preserveOutcome(ctx context.Context, j *record, newParent string) error {
	last := *j
	if last.Notes.Parent == newParent { // The parent is done with this child.
		last.Notes.Parent = ""
	}
	if err := s.records.PreserveOutcome(ctx, &last, last.OutcomeName()); err != nil || last.Notes.Parent == "" {
		return err
	}
	return s.records.PreserveOutcome(ctx, &last, jobrecord.ChildOutcomeName(last.Notes.ParentIncarnation, last.Life.ParentRound))
}

// readAwaited returns the record of the job that had an ID when this job started it or began to wait for it.
func (r *run) readAwaited(ctx context.Context, id string) (record, error) {
	j, err := r.readExisting(ctx, id)
	if outcome.Ignore(err, ErrNotFound, errAwaitsSeries) != nil {
		return j, err
	}
	return r.preferAwaited(ctx, id, r.outcomes.nameAwaited(&j, r.now()), j, err)
}

// hasBegunToAwait reports whether this round has waited for a job with the ID that is not its child.
func (t *outcomeTracker) hasBegunToAwait(id string) bool {
	_, found := t.checkpoints.lookUp(jobrecord.AwaitedPrefix + wire.JobKey(id))
	return found
}

// nameAwaited returns the name of the outcome that the run waits for, given the current record under an ID.
func (t *outcomeTracker) nameAwaited(j *record, now time.Time) string {
	name, round := j.OutcomeName(), t.loaded.Life.Continuations
	key := jobrecord.AwaitedPrefix + wire.JobKey(j.ID)
	stored, isKnown := t.checkpoints.lookUp(key)
	switch earlier, _ := t.lookUp(j.ID); {
	case earlier != nil: // After a retry, a replacement counts as a repair.
	case j.IsChildOf(t.id, t.identity) && j.Life.ParentRound == round:
	case t.checkpoints.hasChild(j.ID):
		return jobrecord.ChildOutcomeName(t.identity, round)
	case isKnown:
		_ = json.Unmarshal(stored, &name) // The step holds a string.
	case !j.Phase(now).HasStopped():
		stored, _ = json.Marshal(name) // A string cannot fail to encode.
		t.checkpoints.addResults(map[string]json.RawMessage{key: stored})
		t.checkpoints.deferStep(key, stored)
	}
	return name
}

// preferAwaited takes the result of reading an ID, and returns the named outcome instead if its job has been replaced. The
// replacement may be gone too, because its start has failed.
func (s *store) preferAwaited(ctx context.Context, id, name string, j record, readErr error) (record, error) {
	isGone := errors.Is(readErr, ErrNotFound) || errors.Is(readErr, errAwaitsSeries)
	isReplaced := readErr == nil && j.OutcomeName() != name
	if isGone || isReplaced {
		if earlier, err := s.records.ReadOutcome(ctx, id, name); err != nil || earlier.IsJob() {
			return earlier, err
		}
	}
	return j, readErr
}
