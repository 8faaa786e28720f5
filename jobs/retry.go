package jobs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/job/jobstore"
	"github.com/catga/catga-go/internal/outcome"
)

// ErrNotRetryable means that a job has no dead letter to replay and no delay to skip.
var ErrNotRetryable = jobrecord.ErrNotRetryable

// Retry runs a job now. It replays the dead letter of a failed job, which resets the attempt count, or ends the delay or
// the backoff of a waiting job or of its [TryStep]. The job resumes after its stored steps. A job with a key still waits for earlier
// messages of that key.
//
// The error wraps [ErrNotFound] if no job has this ID. It wraps [ErrNotRetryable] if the job is running, suspended,
// already due, done or canceled, if its handler has rejected it, or if its dead letter was dropped.
func Retry(ctx context.Context, n *cluster.Node, id string) error {
	s := storeOf(n)
	j, err := s.findJob(ctx, id)
	if err == nil {
		err = s.retryJob(ctx, &j)
	}
	return opError("retry", err)
}

// RetryWithChildren is like [Retry], but first retries the job's failed descendants, deepest first. A parent that has
// failed because of a child then waits for that child again. The job itself need not have failed: the error wraps
// [ErrNotRetryable] only if nothing could be retried. After any other error, call it again.
func RetryWithChildren(ctx context.Context, n *cluster.Node, id string) error {
	return opError("retry", storeOf(n).retryTree(ctx, id))
}

func (s *store) retryTree(ctx context.Context, id string) error {
	root, err := s.findJob(ctx, id)
	if err != nil {
		return err
	}
	failed, err := s.listFailedDescendants(ctx, &root)
	if err != nil {
		return err
	}
	retried := false
	for _, c := range slices.Backward(failed) {
		j, err := s.readChild(ctx, c)
		if err == nil && j.IsRetryable() {
			err = s.retryJob(ctx, &j)
			retried = retried || err == nil
		}
		if err := outcome.Ignore(err, ErrNotFound, ErrNotRetryable); err != nil {
			return fmt.Errorf("child %.200s: %w", c.id, err)
		}
	}
	if root, err = s.findJob(ctx, root.ID); err == nil {
		err = s.retryJob(ctx, &root)
	}
	if retried {
		return outcome.Ignore(err, ErrNotRetryable)
	}
	return err
}

// listFailedDescendants returns the descendants of a job that can be retried, parents before their children.
func (s *store) listFailedDescendants(ctx context.Context, root *record) (failed []childRef, err error) {
	all, err := s.records.ReadCheckpoints(ctx, root)
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex
	err = s.walkDescendants(ctx, root, all.Children, func(c childRef) (record, error) {
		j, err := s.readChild(ctx, c)
		if err == nil && j.IsRetryable() {
			mu.Lock()
			defer mu.Unlock()
			failed = append(failed, c)
		}
		return j, err
	})
	return failed, outcome.Ignore(err, errTooDeep)
}

const noDeadLetter = "it has no dead letter, so its message is gone; you can delete it, or start a job with a new ID"

func refuseRetry(reason string) error { return fmt.Errorf("%w: %s", ErrNotRetryable, reason) }

func (s *store) retryLostJob(ctx context.Context, j *record) error {
	if err := outcome.Ignore(s.records.LoadInput(ctx, j), jobstore.ErrConflict); err != nil {
		return err
	}
	if !j.Input.IsComplete() {
		return refuseRetry("its message is lost, and its input has been removed")
	}
	return s.restartLostJob(ctx, j, j.Input)
}

func (s *store) retryJob(ctx context.Context, j *record) error {
	switch {
	case j.State == jobrecord.Running && !s.isRunnerAlive(j): // Only the queues know whether its message still exists.
	case !j.Allows(jobrecord.ActionRetry, s.now()):
		return j.Refuse(jobrecord.ActionRetry, s.now())
	case j.Lost:
		return s.retryLostJob(ctx, j)
	case j.CanBeWoken():
		_, err := s.records.Update(ctx, j.ID, jobrecord.Wake{})
		return err
	}
	seq, err := s.findDeadLetter(ctx, j)
	switch {
	case err != nil:
		return err
	case seq != 0:
		if err := s.node.DeadLetters().Replay(ctx, seq); !errors.Is(err, cluster.ErrNoDeadLetter) {
			return err
		}
		return refuseRetry("its dead letter has just been replayed or dropped")
	case j.State == jobrecord.Failed:
		return refuseRetry(noDeadLetter)
	}
	for {
		if found, err := s.applyToDelayed(ctx, j, s.node.Queued().RunNow); found || err != nil {
			return err
		}
		if j.Attempt == 0 || !s.awaitSettling(ctx, j) {
			return refuseRetry("it is already due, and waits for a worker, a paused kind, a limit or earlier messages; you can let it finish")
		}
	}
}
