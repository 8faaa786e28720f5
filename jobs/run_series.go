package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/job/jobrun"
	"github.com/catga/catga-go/internal/job/jobstore"
)

// This file is the handler's side of a series. See start_series.go for the invariants.

// takeTurn makes the run the current one of its series, and returns the body that replaces its own, if any. It suspends
// the run while its predecessor has not stopped, and cancels it if it is not in the pointer and another run covers it.
func (r *run) takeTurn(ctx context.Context) (*jobrecord.Body, error) {
	ctx, done := jobrun.WaitForNATS(ctx)
	defer done()
	if err := r.writer.claimJob(ctx); err != nil {
		return nil, err
	}
	if r.loaded.IsUndoing() { // It has had its turn, and must not yield before its undos have run.
		return r.findOwnBody(ctx)
	}
	for {
		body, err := r.tryTurn(ctx)
		switch {
		case errors.Is(err, jobrecord.ErrIDInUse), errors.Is(err, jobrecord.ErrUndoFailed):
			return nil, cluster.Permanent(fmt.Errorf("jobs: %w", err))
		case err == nil && body != nil:
			return body, r.writer.save(ctx, jobrecord.Save{Body: body})
		case !errors.Is(err, jobstore.ErrConflict):
			return body, err
		}
	}
}

// findOwnBody returns the body with which the run has executed, if that was not the body of its message.
func (r *run) findOwnBody(ctx context.Context) (*jobrecord.Body, error) {
	j := *r.loaded
	if err := r.records.LoadInput(ctx, &j); err != nil || j.Input.Body != nil {
		return j.Input.Body, err
	}
	p, err := r.readPointer(ctx, r.id, r.begin.Kind)
	if p.Series.Current.ID != r.id {
		return nil, err
	}
	return p.Series.Current.Body.AsBody(), err
}

// tryTurn is one attempt of takeTurn. It returns jobstore.ErrConflict if the series has changed meanwhile.
func (r *run) tryTurn(ctx context.Context) (*jobrecord.Body, error) {
	p, err := r.readPointer(jobstore.ForUpdate(ctx), r.id, r.begin.Kind)
	if err != nil {
		return nil, err
	}
	if !p.IsPointer() {
		return nil, r.followPlainJob(ctx, &p)
	}
	runs := &p.Series
	if !runs.Lists(r.id) {
		covering, err := r.findCoveringRun(ctx, *runs, r.series)
		if err != nil {
			return nil, err
		}
		// A run that has failed leaves the pointer only for a later one, whose work it must not overwrite.
		if covering.IsActive() || r.reopened != 0 && runs.LatestRun() != "" {
			return nil, r.yieldTurn(ctx, &p)
		}
		r.retainForFailedRun(&p, &covering)
		runs.Next = jobrecord.SeriesRun{ID: r.id}
	}
	if runs.Next.ID == r.id {
		predecessor, err := r.readRun(ctx, runs.Current)
		if err != nil {
			return nil, err
		}
		if !r.hasStopped(ctx, &predecessor) {
			if err := r.records.Write(ctx, &p); err != nil {
				return nil, err
			}
			if err := r.suspendForJob(ctx, []string{predecessor.ID}); !errors.Is(err, ErrEnded) {
				return nil, err
			}
			return nil, jobstore.ErrConflict
		}
		r.retainForFailedRun(&p, &predecessor)
		runs.Current = runs.Next
		runs.Next = jobrecord.SeriesRun{}
		r.waits.passJobWait()
	}
	// The current run writes too. If it is a replayed dead letter, the next run may be about to replace it.
	return cmp.Or(runs.Current.Body, r.loaded.Notes.Body).AsBody(), r.records.Write(ctx, &p)
}

// yieldTurn cancels the run, provided that p, which is the covering job or the pointer that lists it, is still current.
func (r *run) yieldTurn(ctx context.Context, p *record) error {
	if err := r.records.Confirm(ctx, p); err != nil {
		return err
	}
	_, err := r.records.Update(ctx, r.id, jobrecord.Cancel{Reason: mergedReason})
	return cmp.Or(err, ErrCanceled)
}

// alignRetention makes a pointer expire with its current run: no earlier if the run sleeps for months, and no later if it
// was the last one. After a failure, the pointer keeps the default retention.
func (s *store) alignRetention(ctx context.Context, runID, kind string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	j, err := s.records.Read(ctx, runID)
	if err != nil || !j.IsFinal() && j.Due.Sub(s.now()) < jobrecord.FinalRetention {
		return
	}
	for err = jobstore.ErrConflict; errors.Is(err, jobstore.ErrConflict); {
		var p record
		if p, err = s.readPointer(ctx, runID, kind); err != nil || p.Series.Current.ID != runID {
			return
		}
		switch {
		case !j.IsFinal():
			postponeExpiry(&p, j.Due)
			err = s.records.Write(ctx, &p)
		case p.Series.Next.ID == "":
			p.Series.Current = jobrecord.SeriesRun{ID: runID}
			p.Due = time.Time{}
			err = s.records.WriteWithTTL(ctx, &p, max(j.TTL(s.now()), p.Keep.Sub(s.now())))
		}
	}
}
