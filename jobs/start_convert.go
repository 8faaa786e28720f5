package jobs

import (
	"context"
	"errors"
	"fmt"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/job/jobstore"
	"github.com/catga/catga-go/internal/outcome"
)

// The options with which a program starts a kind can change between its versions, so a start may find its ID in the other
// form: a plain job where it needs the pointer of a series, or the reverse. It converts the ID with one conditional write,
// and only after all work under the ID has stopped. A run that is still on its way then loses the race for its pointer, and
// treats the plain job as its predecessor.
//
// A coalesced start waits for a plain job with its ID. The next run and its latest body belong in the pointer, which
// cannot share a key with the record of an unfinished job.

// meetPlainJob is the part of mergeStart for an ID that has a plain job. It returns nil if that job covers the start, and
// jobstore.ErrConflict if the ID has to be read again.
func (s *store) meetPlainJob(ctx context.Context, j *record, job *packedJob) error {
	if job.mode == modeCoalesce || !j.IsActive() {
		return s.convertToSeries(ctx, j)
	}

	e := job.event
	e.ID = j.ID
	e.Input = jobrecord.Input{} // The message of a run cannot stand in for that of a plain job.
	if err := s.repeatStart(ctx, j, e); !errors.Is(err, ErrNotFound) {
		return err
	}
	return jobstore.ErrConflict
}

// convertToSeries makes a plain job the first run of a series. Unless it fails, it returns jobstore.ErrConflict, because the
// ID has to be read again. The error wraps jobrecord.ErrNotStopped while the job has work left.
func (s *store) convertToSeries(ctx context.Context, j *record) error {
	s.hasStopped(ctx, j) // This releases a canceled job whose node is gone.
	e := jobrecord.BeginSeries{Incarnation: newIncarnation()}
	if _, refusal := jobrecord.Apply(j, e, s.now()); refusal != nil {
		return refusal
	}

	// The copy precedes the pointer, so that the ID never looks unused, even if no run follows.
	if first := j.AsFirstRun(); first.IsJob() {
		if err := outcome.Ignore(s.records.Write(ctx, &first), jobstore.ErrConflict); err != nil {
			return err
		}
	}
	if _, err := s.replaceJob(ctx, j, e, ""); err != nil {
		return err
	}
	return jobstore.ErrConflict
}

// mergeAfterPlainJob is mergeStart for a caller that can wait until a plain job with the ID has stopped.
func (s *store) mergeAfterPlainJob(ctx context.Context, job *packedJob) (_ record, vacant bool, _ error) {
	for {
		p, vacant, err := s.mergeStart(ctx, job)
		if !errors.Is(err, jobrecord.ErrNotStopped) {
			return p, vacant, err
		}

		isBlocking := (*record).IsUnsuccessful // An active job covers a start with Reusable.
		if job.mode == modeCoalesce {
			isBlocking = func(j *record) bool { return !j.IsPointer() }
		}
		if _, err := s.awaitStop(ctx, p.ID, isBlocking); err != nil {
			return p, false, fmt.Errorf("ID %.200s has a job that was started without Coalesce or Reusable, "+
				"so let it finish, or cancel it: %w", p.ID, err)
		}
	}
}

// followPlainJob is the part of tryTurn for an ID that has a plain job.
func (r *run) followPlainJob(ctx context.Context, j *record) error {
	isOutdated := r.reopened != 0 && j.Created >= r.loaded.Created // A retry must not overwrite the work of a later job.
	isCovered := r.series == modeReusable && j.IsActive()
	switch {
	case isOutdated, isCovered:
		return r.yieldTurn(ctx, j)
	case r.reopened != 0:
		return cluster.Permanent(fmt.Errorf("jobs: ID %.200s has a job that was started without Coalesce or Reusable: "+
			"start the ID again instead of retrying this run", j.ID))
	case r.hasStopped(ctx, j):
		return r.convertToSeries(ctx, j)
	}

	if err := r.suspendForJob(ctx, []string{j.ID}); !errors.Is(err, ErrEnded) {
		return err
	}
	return jobstore.ErrConflict
}

// readHolder returns the job that a plain start of a kind has to respect, given the record under its ID. That is the record
// itself, unless it is a series of this kind: then it is the latest run, or an earlier one that has work left.
func (s *store) readHolder(ctx context.Context, stored *record, kind string) (record, error) {
	if !stored.IsSeriesOf(kind) {
		return *stored, nil
	}

	next, err := s.readRun(ctx, stored.Series.Next)
	if err != nil || next.IsActive() {
		return next, err
	}
	current, err := s.readRun(ctx, stored.Series.Current)
	if err != nil || stored.Series.Next.ID == "" || !s.hasStopped(ctx, &current) {
		return current, err
	}
	return next, nil
}

// trySeriesID is the part of tryUsedID for an ID that has the pointer p.
func (s *store) trySeriesID(ctx context.Context, p *record, e jobrecord.Start) (record, error) {
	last, err := s.readHolder(ctx, p, e.Kind)
	if err != nil {
		return record{}, err
	}

	s.hasStopped(ctx, &last) // This releases a canceled run whose node is gone.
	if _, refusal := jobrecord.Apply(&last, e, s.now()); refusal != nil {
		return last, refusal
	}
	return s.convertToPlainJob(ctx, p, &last, e)
}

// renewSeriesID is trySeriesID for PushOrStart, which also replaces a job that has succeeded.
func (s *store) renewSeriesID(ctx context.Context, p *record, e jobrecord.Start) (record, error) {
	last, err := s.readHolder(ctx, p, e.Kind)
	if err != nil {
		return record{}, err
	}

	_, refusal := jobrecord.Apply(&last, jobrecord.Renew{Start: e}, s.now())
	if errors.Is(refusal, jobrecord.ErrNotStopped) {
		return record{}, jobstore.ErrConflict
	}
	if err := outcome.Ignore(refusal, ErrNotFound); err != nil {
		return record{}, err
	}
	return s.convertToPlainJob(ctx, p, &last, e)
}

// convertToPlainJob stores the job of a start in place of the pointer p, whose holder last allows that. The runs keep their
// records, so their results stay readable.
func (s *store) convertToPlainJob(ctx context.Context, p, last *record, e jobrecord.Start) (record, error) {
	current, err := s.readRun(ctx, p.Series.Current)
	if err != nil {
		return record{}, err
	}
	var letter uint64
	if last.IsRetryable() {
		if letter, err = s.findDeadLetter(ctx, last); err != nil {
			return record{}, err
		}
	}

	vacant := record{ID: p.ID, Revision: p.Revision, Changed: p.Changed, Keep: p.Keep}
	s.retainForFailedRun(&vacant, &current)
	s.retainForFailedRun(&vacant, last)
	c, err := s.records.TryUpdate(ctx, vacant, e)
	if err == nil {
		s.records.PerformOrWarn(ctx, last, jobrecord.Effects{DropLetter: letter})
	}
	return c.After, err
}
