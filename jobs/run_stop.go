package jobs

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/job/jobrun"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/outcome"
)

// This file has both sides of jobrecord.Phase.HasStopped: the run of a canceled job, and those who wait for it.

// stopPollInterval is how often a job that waits for a canceled handler checks whether that handler's node is gone.
const stopPollInterval = 5 * time.Second

// lingerIfCanceled holds the lease of a canceled job until ctx is done or the timeout of the handler has passed.
func (w *recordWriter) lingerIfCanceled(ctx, handlerCtx context.Context) {
	if ctx.Err() != nil {
		return
	}
	// A run that has the lease usually returns before it needs another write.
	if j := w.currentRecord(); j.State != jobrecord.Canceled || j.Run == w.begin.Run && !natsio.Sleep(ctx, markRunningDelay) {
		return
	}
	b := w.begin
	e := jobrecord.Linger{Run: b.Run, Incarnation: b.NewIncarnation, Node: b.Node, NodeIncarnation: b.NodeIncarnation}
	for {
		e.For = jobrecord.StopLease
		if deadline, ok := handlerCtx.Deadline(); ok {
			e.For = min(e.For, time.Until(deadline))
		}
		pause := heartbeatInterval
		if _, err := w.records.Update(ctx, w.begin.ID, e); err != nil {
			pause = progressInterval
		} else if e.For < jobrecord.StopLease {
			return
		}
		if !natsio.Sleep(ctx, pause) {
			return
		}
	}
}

// releaseCanceled stores that the handler of a canceled job has returned. The caller must hold the lock.
func (w *recordWriter) releaseCanceled(ctx context.Context) {
	e := jobrecord.Release{Run: w.begin.Run, Incarnation: w.begin.NewIncarnation, Unlisted: w.checkpoints.hasUnstoredChildren()}
	c, err := w.records.Update(ctx, w.begin.ID, e)
	if err == nil && w.begin.IsOnlyMessage() { // After an error, the lease expires.
		w.acknowledgeCanceled(ctx, &c.After)
	}
}

// hasStopped reports whether the work of a job has stopped. It first releases the lease of a run whose node is gone, and
// updates j. If that fails, the caller waits and asks again.
func (s *store) hasStopped(ctx context.Context, j *record) bool {
	if j.Phase(s.now()) == jobrecord.PhaseStopping && j.Run != "" && !s.isRunnerAlive(j) {
		if c, err := s.records.UpdateFrom(ctx, j, jobrecord.Release{Run: j.Run}); err == nil {
			*j = c.After
		}
	}
	return j.Phase(s.now()).HasStopped()
}

// shortenForStopping ends a wait in time to notice that the lease of a canceled job has expired or has lost its node,
// because neither fires a timer. stopsBy is zero if the awaited job has no lease.
func shortenForStopping(w *jobrecord.Wait, stopsBy, now time.Time) {
	if !stopsBy.IsZero() {
		w.Until = slices.MinFunc([]time.Time{w.Until, stopsBy, now.Add(stopPollInterval).UTC()}, time.Time.Compare)
	}
}

// awaitDescendants returns nil once the descendants that were canceled with the job have stopped, so that its undos can run.
func (r *run) awaitDescendants(ctx context.Context) error {
	if !r.loaded.Notes.CancelChildren {
		return nil
	}
	ctx, done := jobrun.WaitForNATS(ctx)
	defer done()
	for {
		busy, err := r.cancelDescendants(ctx, r.writer.currentRecord(), r.checkpoints.listAllChildren())
		// The caller of CancelWithChildren has been told about descendants that cannot be reached.
		if err := outcome.Ignore(err, errTooDeep, natsio.ErrDenied); err != nil {
			return fmt.Errorf("jobs: cancel the children of %.200s: %w", r.id, err)
		}
		if len(busy.ids) == 0 {
			return nil
		}
		// A suspension releases the job's key. That is necessary if the undos of a descendant may be queued behind it.
		if r.begin.Key != "" && !busy.needsKey {
			return cluster.Snooze(busyDelay)
		}
		w, err := r.enterJobWait(ctx, []string{busy.ids[rand.IntN(len(busy.ids))]})
		if err == nil {
			r.control.suspendUndos(&suspension{jobrecord.Suspend{Wait: w}})
			return errSuspended
		}
		if !errors.Is(err, ErrEnded) {
			return err
		}
	}
}

// requestUndos returns the error that delivers the message again with a fresh count of attempts.
func (r *run) requestUndos(j *record) error {
	if r.begin.Key != "" { // A timer would let the next message of the key overtake the undos.
		return &outcome.Snoozed{ResetsAttempts: true}
	}
	return r.requestTimer(j)
}
