package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/job/jobsearch"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/outcome"
)

// A job lists its children, and knows its ancestors. A walk follows the lists. Where those have a gap, because a job was
// deleted, has expired or has continued, it searches the bucket for the jobs that name the walk's root as an ancestor.

var errTooDeep = outcome.Conflict(fmt.Errorf("cannot reach the descendants below a job that is gone, because the job has "+
	"%d or more ancestors: use the root of its tree instead", jobrecord.MaxAncestors))

// childRef names a child as its parent lists it. The job that now has the ID may belong to another parent.
type childRef struct {
	id                  string
	parent, incarnation string
}

// treeWalk is one call of walkDescendants.
type treeWalk struct {
	*store
	visit func(childRef) (record, error)

	mu     sync.Mutex
	seen   map[childRef]bool // Reused IDs can form a cycle.
	next   []childRef
	hasGap bool
}

// walkDescendants calls visit for some children of a job and for their descendants, breadth first and several at a time.
// visit returns the child's record, or ErrNotFound if it is gone.
func (s *store) walkDescendants(
	ctx context.Context, root *record, children []jobrecord.Checkpoint, visit func(childRef) (record, error),
) error {
	w := &treeWalk{store: s, visit: visit, seen: map[childRef]bool{}}
	w.enqueue(listChildRefs(root, children), root.Life.Unlisted)
	if err := w.visitQueued(ctx); err != nil || !w.hasGap {
		return err
	}
	if err := w.searchDescendants(ctx, root); err != nil {
		return fmt.Errorf("search for descendants that no job lists: %w", err)
	}
	if err := w.visitQueued(ctx); err != nil || len(root.Lineage()) < jobrecord.MaxAncestors {
		return err
	}
	return errTooDeep
}

func (w *treeWalk) enqueue(refs []childRef, hasGap bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.hasGap = w.hasGap || hasGap
	for _, c := range refs {
		if !w.seen[c] {
			w.seen[c] = true
			w.next = append(w.next, c)
		}
	}
}

func (w *treeWalk) visitQueued(ctx context.Context) error {
	for len(w.next) > 0 {
		level := w.next
		w.next = nil
		if err := flight.ForEach(maxBulkJobs, len(level), func(i int) error { return w.visitChild(ctx, level[i]) }); err != nil {
			return err
		}
	}
	return nil
}

func (w *treeWalk) visitChild(ctx context.Context, c childRef) error {
	j, err := w.visit(c)
	if errors.Is(err, ErrNotFound) {
		w.enqueue(nil, true)
		return nil
	}
	if err != nil {
		return fmt.Errorf("child %.200s: %w", c.id, err)
	}
	all, err := w.records.ReadCheckpoints(ctx, &j)
	w.enqueue(listChildRefs(&j, all.Children), j.Life.Unlisted)
	return err
}

// searchDescendants enqueues the descendants of a job that are working or can be retried.
func (w *treeWalk) searchDescendants(ctx context.Context, root *record) error {
	query := jobsearch.Query{Root: cmp.Or(root.Root(), root.Identity()), Pacer: &w.pacer, Matches: func(j *record) bool {
		return slices.Contains(j.Lineage(), root.Identity()) && (j.IsRetryable() || !j.Phase(w.now()).HasStopped())
	}}
	query.Records = w.records
	return w.index.VisitAll(ctx, query, time.Time{}, time.Time{}, func(j *record) {
		w.enqueue([]childRef{{id: j.ID, parent: j.Notes.Parent, incarnation: j.Notes.ParentIncarnation}}, false)
	})
}

func listChildRefs(parent *record, children []jobrecord.Checkpoint) []childRef {
	refs := make([]childRef, len(children))
	for i, c := range children {
		refs[i] = childRef{id: c.Name, parent: parent.ID, incarnation: parent.Identity()}
	}
	return refs
}

// readChild returns the record of a child, or ErrNotFound if it is gone.
func (s *store) readChild(ctx context.Context, c childRef) (record, error) {
	j, err := s.records.Read(ctx, c.id)
	if err == nil && (!j.IsJob() || !j.IsChildOf(c.parent, c.incarnation)) {
		err = ErrNotFound
	}
	return j, err
}

// adoptChild makes a start that of a child of the run's job.
func (r *run) adoptChild(e *jobrecord.Start) {
	lineage := r.loaded.Lineage()
	e.Parent = r.id
	e.ParentIncarnation = r.identity
	e.ParentRound = r.loaded.Life.Continuations
	e.IsListed = r.checkpoints.hasChild(e.ID)
	e.ReplacesFailed = e.ReplacesFailed && (!e.IsListed || r.steps.isAnyRunning()) // Otherwise, the handler is only resuming.
	e.Ancestors = lineage[:min(len(lineage), jobrecord.MaxAncestors)]
}
