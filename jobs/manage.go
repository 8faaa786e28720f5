package jobs

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/queued"
)

var (
	// ErrNotRetryable means that a job has no dead letter to replay and no delay to skip.
	ErrNotRetryable = outcome.WithStatus(http.StatusConflict, "the job cannot be retried")
	// ErrNotEnded means that a job cannot be deleted because it, or the parent that needs its outcome, is unfinished.
	ErrNotEnded = outcome.WithStatus(http.StatusConflict, "the job cannot be deleted yet")
)

const unblockTimeout = 5 * time.Second

// Retry runs a job now. It replays the dead letter of a failed job, which resets the attempt count, or ends the delay or
// the backoff of a waiting job. The job resumes after its stored steps. A job with a key still waits for earlier
// messages of that key.
//
// The error wraps [ErrNotFound] if no job has this ID. It wraps [ErrNotRetryable] if the job is running, suspended,
// already due, done or canceled, if its handler has rejected it, or if its dead letter was dropped.
func Retry(ctx context.Context, n *cluster.Node, id string) error {
	if err := (store{n}).retryJob(ctx, id); err != nil {
		return fmt.Errorf("jobs: retry: %w", err)
	}
	return nil
}

func (s store) retryJob(ctx context.Context, id string) error {
	refuse := func(reason string) error { return fmt.Errorf("%w: %s", ErrNotRetryable, reason) }
	j, err := s.findJob(ctx, id)
	switch {
	case err != nil:
		return err
	case j.State == Failed && j.isFinal():
		return refuse("its handler has rejected it, so its message is gone: start it with a new ID, or delete it first")
	case j.State != Failed && j.State != Waiting:
		return refuse("it is " + string(j.State))
	case j.State == Waiting && j.WaitsFor != "":
		return refuse(fmt.Sprintf("it waits for %.200s", j.WaitsFor))
	}
	seq, err := s.findDeadLetter(ctx, &j)
	switch {
	case err != nil:
		return err
	case seq != 0:
		if err := s.node.DeadLetters().Replay(ctx, seq); !errors.Is(err, cluster.ErrNoDeadLetter) {
			return err
		}
		return refuse("its dead letter has just been replayed or dropped")
	case j.State == Failed:
		return refuse("it has no dead letter, so its message is gone: start it with a new ID, or delete it first")
	}
	for {
		if found, err := s.applyToDelayed(ctx, &j, s.node.Queued().RunNow); found || err != nil {
			return err
		}
		if j.Attempt == 0 || !awaitSettling(ctx, &j) {
			return refuse("it is already due, and waits for a handler slot or for earlier messages")
		}
	}
}

// applyToDelayed applies do to the message of a job if it waits for a delay or a backoff, and reports whether it does.
func (s store) applyToDelayed(ctx context.Context, j *record, do func(context.Context, string) error) (bool, error) {
	states := []cluster.QueuedState{cluster.QueuedRetrying, cluster.QueuedDelayed}
	cursor := ""
	if j.Attempt == 0 { // It has neither failed nor snoozed, so no key or lane has to be searched.
		states, cursor = states[1:], queued.DelayedCursor
	}
	for _, state := range states {
		f := cluster.QueuedFilter{Kind: j.Kind, ID: j.ID, Key: j.Key, State: state, Cursor: cursor}
		if found, err := s.applyToFirst(ctx, j, f, do); found || err != nil {
			return found, err
		}
	}
	return false, nil
}

// applyToFirst applies do to the first queued message that matches f if it is the job's, and reports whether it is.
func (s store) applyToFirst(
	ctx context.Context, j *record, f cluster.QueuedFilter, do func(ctx context.Context, ref string) error,
) (found bool, err error) {
	f.Limit = 1
	for m, failure := range s.node.Queued().Find(ctx, f) {
		if found, err = m.ID == j.ID && m.Kind == j.Kind, failure; found {
			err = do(ctx, m.Ref)
		}
	}
	if errors.Is(err, cluster.ErrNotQueued) || errors.Is(err, cluster.ErrNotDelayed) {
		err = nil // The message has become due in the meantime.
	}
	return found, err
}

// unblockKey drops the message of a job that has just been canceled if it is the first of its key. Any later message is
// acknowledged when its turn comes. before is the record that the cancellation has replaced.
func (s store) unblockKey(ctx context.Context, before *record) {
	isDelayed := before.Attempt == 0 && time.Until(before.Due) > 0
	if before.Key == "" || before.State != Waiting || before.WaitsFor != "" || isDelayed {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, unblockTimeout)
	defer cancel()
	for {
		found, err := s.applyToFirst(ctx, before, cluster.QueuedFilter{Key: before.Key}, s.node.Queued().Drop)
		if err != nil { // The job is canceled all the same.
			s.node.Config().Log.Warn("cannot drop the message of a canceled job, so its key may stay blocked until its next attempt",
				"id", before.ID, "key", before.Key, "err", err)
		}
		if found || err != nil || before.Attempt == 0 || !awaitSettling(ctx, before) {
			return
		}
	}
}

// Delete removes a job that is done, failed or canceled, with its result, steps, timer and dead letter. Its children
// stay. Afterwards, [Get] and [List] do not find the job, and [Start] can use its ID again. The exception is the ID of a
// canceled job, which stays reserved for 30 days, because its message may still be queued.
//
// The error wraps [ErrNotFound] if no job has this ID. It wraps [ErrNotEnded] if the job is waiting or running, or if
// its parent is and has not yet collected the outcome with [AwaitJobs]. After any other error, call Delete again.
func Delete(ctx context.Context, n *cluster.Node, id string) error {
	for {
		err := store{n}.deleteJob(ctx, id)
		if err == nil {
			return nil
		}
		if !errors.Is(err, errConflict) {
			return fmt.Errorf("jobs: delete: %w", err)
		}
	}
}

// deleteJob removes the record last, so that a call that is interrupted can be repeated.
func (s store) deleteJob(ctx context.Context, id string) error {
	j, err := s.findJob(ctx, id)
	if err != nil {
		return err
	}
	if !j.State.Ended() {
		return fmt.Errorf("%w: it is %s: cancel it first", ErrNotEnded, j.State)
	}
	if err := s.checkParent(ctx, &j); err != nil {
		return err
	}
	if err := s.dropMessages(ctx, &j); err != nil {
		return err
	}
	if !j.isFinal() && j.notes.Paged {
		// A replay that is under way needs the steps. This write conflicts with it, or else makes the job final.
		j.Code = http.StatusGone
		if err := s.writeRecord(ctx, &j); err != nil {
			return err
		}
	}
	if err := s.removePages(ctx, &j); err != nil {
		return err
	}
	tombstone := record{Job: Job{ID: j.ID}, Reused: true, revision: j.revision}
	if j.State == Canceled {
		tombstone = record{Job: Job{ID: j.ID, Kind: j.Kind, State: Canceled}, Due: j.Due, Deleted: true, revision: j.revision}
	}
	return s.writeRecord(ctx, &tombstone)
}

// checkParent returns an error if the parent of a job would fail without its record.
func (s store) checkParent(ctx context.Context, j *record) error {
	if j.notes.Parent == "" {
		return nil
	}
	parent, err := s.readRecord(ctx, j.notes.Parent)
	if err != nil || parent.State != Waiting && parent.State != Running {
		return err
	}
	all, err := s.readCheckpoints(ctx, &parent)
	if _, collected := all.Steps[outcomeKey(j.ID)]; err != nil || collected {
		return err
	}
	return fmt.Errorf("%w: its parent %.200s may still need its outcome: let the parent finish, or cancel it",
		ErrNotEnded, parent.ID)
}

// dropMessages removes the dead letter, the timer or the delayed message of a job that has ended.
func (s store) dropMessages(ctx context.Context, j *record) error {
	switch {
	case j.State == Canceled && j.notes.Wait.Timer != "":
		if err := s.fireTimer(ctx, j.notes.Wait.Timer); err != nil { // A worker acknowledges the message.
			return err
		}
	case j.State == Canceled && time.Until(j.Due) > 0:
		_, err := s.applyToDelayed(ctx, j, s.node.Queued().Drop)
		return err
	}
	seq, err := s.findDeadLetter(ctx, j)
	if seq == 0 || err != nil {
		return err
	}
	if err := s.node.DeadLetters().Drop(ctx, seq); !errors.Is(err, cluster.ErrNoDeadLetter) {
		return err
	}
	return nil
}

func (s store) removePages(ctx context.Context, j *record) error {
	pages, err := s.readPages(ctx, j)
	if err != nil {
		return err
	}
	return forEachIndex(len(pages), func(n int) error {
		if pages[n].revision == 0 {
			return nil
		}
		m := &nats.Msg{Subject: s.pageSubject(j, n), Header: nats.Header{"KV-Operation": {"DEL"}}}
		return s.publishEntry(ctx, m, &pages[n].revision, time.Second)
	})
}
