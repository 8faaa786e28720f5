package state

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/catga/catga-go/internal/outcome"
)

// turns are the places of one call in the queues of its keys. The callers in one process queue per key, because they would
// otherwise keep invalidating each other's reads. Turns only save conflicts, so a call need not have all of them.
type turns struct {
	queues  *sync.Map                // by subject, a channel that is closed when the last queued caller leaves
	held    map[string]chan struct{} // by subject
	earlier map[string]*keyUse       // the keys of the call's previous attempt
}

// choose returns the subjects for which an attempt should queue before its commit: those that the first attempt writes, and
// those that have changed under the call. The readers of a key that rarely changes therefore do not wait for each other.
func (t *turns) choose(a *attempt) (subjects []string) {
	if t.earlier == nil {
		subjects = a.listWritten()
	}
	for subject, before := range t.earlier {
		if now := a.keys[subject]; now != nil && now.old.Seq != before.old.Seq {
			subjects = append(subjects, subject)
		}
	}

	t.earlier = a.keys
	return subjects
}

// take waits until the call has the turns of subjects too. It reports whether another caller was ahead.
func (t *turns) take(ctx context.Context, subjects ...string) (hasWaited bool, err error) {
	if !slices.ContainsFunc(subjects, func(subject string) bool { return t.held[subject] == nil }) {
		return false, nil
	}

	// All callers wait in the same order, so none waits in a cycle.
	subjects = slices.AppendSeq(subjects, maps.Keys(t.held))
	slices.Sort(subjects)
	t.leave()

	t.held = make(map[string]chan struct{}, len(subjects))
	for _, subject := range slices.Compact(subjects) {
		t.held[subject] = make(chan struct{})
		ahead, isBusy := t.queues.Swap(subject, t.held[subject])
		if !isBusy {
			continue
		}

		hasWaited = true
		select {
		case <-ahead.(chan struct{}):
		case <-ctx.Done(): // The next caller starts early, which costs it a conflict at worst.
			return true, fmt.Errorf("timed out behind earlier changes of this key: %w", outcome.Ended(ctx))
		}
	}
	return hasWaited, nil
}

func (t *turns) leave() {
	for subject, left := range t.held {
		t.queues.CompareAndDelete(subject, left)
		close(left)
	}
	t.held = nil
}
