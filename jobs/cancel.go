package jobs

import (
	"context"
	"errors"
	"fmt"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/outcome"
)

// Cancel cancels a job. A waiting job never runs, and its message leaves its queue. If the job is running, the handler's
// context is canceled shortly afterwards with the cause [ErrCanceled], and its result is discarded. Canceling a canceled
// job returns nil. The job's children keep running: see [CancelWithChildren].
//
// A job whose handler has reached an [Undo] stays waiting or running until its undos have run, and is canceled then.
//
// The error wraps [ErrEnded] if the job is done or has failed, and [ErrNotFound] if no job has this ID.
func Cancel(ctx context.Context, n *cluster.Node, id string) error {
	s := storeOf(n)
	err := s.applyToRuns(ctx, id, func(id string) error {
		_, err := s.cancelJob(ctx, id, jobrecord.Cancel{})
		return err
	})
	if err != nil {
		return fmt.Errorf("jobs: cancel: %w", err)
	}
	return nil
}

// CancelWithChildren is like [Cancel], but also cancels the job's children, their children, and so on. A child is a job
// that a handler created by passing its context to [Start]. This includes descendants that have failed and could be
// retried. They are canceled even if the job itself has finished, in which case the error wraps [ErrEnded]. After any
// other error, call it again.
func CancelWithChildren(ctx context.Context, n *cluster.Node, id string) error {
	s := storeOf(n)
	if err := s.applyToRuns(ctx, id, func(id string) error { return s.cancelTree(ctx, id) }); err != nil {
		return fmt.Errorf("jobs: cancel: %w", err)
	}
	return nil
}

// cancelJob cancels one job and returns its record.
func (s *store) cancelJob(ctx context.Context, id string, e jobrecord.Cancel) (record, error) {
	c, err := s.records.Update(ctx, id, e)
	if c.Stored() && c.After.State == jobrecord.Canceled {
		s.dropCanceledMessage(ctx, &c.Before)
	}
	return c.After, err
}

// cancelTree cancels one job and its descendants.
func (s *store) cancelTree(ctx context.Context, id string) error {
	j, refusal := s.cancelJob(ctx, id, jobrecord.Cancel{WithChildren: true})
	if refusal != nil && !errors.Is(refusal, ErrEnded) {
		return refusal
	}
	if err := s.CancelChildren(ctx, &j); err != nil {
		return err
	}
	return refusal
}

// CancelChildren cancels the descendants of a job.
func (s *store) CancelChildren(ctx context.Context, j *record) error {
	all, err := s.records.ReadCheckpoints(ctx, j)
	if err != nil {
		return err
	}
	return s.cancelDescendants(ctx, j, all.Children)
}

// cancelDescendants cancels some children of a job, and their descendants.
func (s *store) cancelDescendants(ctx context.Context, root *record, children []jobrecord.Checkpoint) error {
	return s.walkDescendants(ctx, root, children, func(c childRef) (record, error) {
		j, err := s.cancelJob(ctx, c.id, jobrecord.Cancel{Parent: c.parent, ParentIncarnation: c.incarnation, WithChildren: true})
		return j, outcome.Ignore(err, ErrEnded)
	})
}

// inheritCancellation cancels a child that is about to run although its parent was canceled with its children, and
// reports whether it has. The parent does not list a child if its node has crashed right after starting it.
func (s *store) inheritCancellation(ctx context.Context, j *record) (canceled bool, err error) {
	if j.Notes.Parent == "" || j.IsUndoing() {
		return false, nil
	}
	parent, err := s.records.Read(ctx, j.Notes.Parent)
	if err != nil || !parent.Notes.CancelChildren || !j.IsChildOf(parent.ID, parent.Notes.Incarnation) {
		return false, err
	}
	c, err := s.records.Update(ctx, j.ID, jobrecord.Cancel{Parent: parent.ID, Incarnation: j.Notes.Incarnation, WithChildren: true})
	if err != nil {
		return true, outcome.Ignore(err, ErrEnded, ErrNotFound)
	}
	*j = c.After
	return true, s.CancelChildren(ctx, &c.After)
}
