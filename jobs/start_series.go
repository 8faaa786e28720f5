package jobs

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/job/jobstore"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

// An ID that is started with Coalesce or Reusable names a series of runs. Each run is an ordinary job with an ID of its
// own, so it shares no steps, signals or deduplication with the others. The record under the series' ID is a pointer to
// the current run and the next one. These invariants hold:
//
//   - A run enters the pointer only after its message is stored, so a crash never leaves a start merged into a run that
//     cannot happen. If the starter crashes in between, the run's handler enters it.
//   - A run calls the user's handler only after it has made itself the current one, which it does only after its
//     predecessor has stopped. A start that is merged into the next run therefore precedes that run.
//   - A run stores that it is running before it reads the pointer. A starter that finds the run's record untouched
//     knows that the handler has decided nothing yet.

// Coalesce is an option for [Start] under which one run of the ID executes at a time, and at most one more waits. If a
// run is waiting to begin, Start merges into it and replaces its body. Otherwise Start adds a run, which begins when
// the current one has ended. Either way, a run begins after Start was called: 1,000 edits during a reindex lead to
// exactly one more reindex, which sees all of them.
//
// Each run is a job with its own steps and its own ID, "<id>#<random>", which appears in Msg.ID and Job.ID. Given the
// plain ID, [Get] and [Result] refer to the latest run, [Signal] to the current one, and [Cancel] to both. A run keeps
// the target and the options of the Start that added it, and is never a child job. The body can have a third of the
// size of a NATS message.
//
// If the ID has a job that was started without Coalesce or [Reusable], Start waits until the work of that job has
// stopped, and replaces it, as described for [ReplaceFailed]. Its outcome becomes that of the first run.
//
// Operations other than starting a job reject the option.
func Coalesce() cluster.SendOption { return newSeriesOption(modeCoalesce) }

// Reusable is an option for [Start] that keeps the ID unique only until its job has finished. While the job is waiting
// or running, Start does nothing. Once it is done, has failed or is canceled, Start adds a new run.
//
// Runs are identified as described for [Coalesce]. Use that option instead if a start that arrives during a run must
// not be dropped.
func Reusable() cluster.SendOption { return newSeriesOption(modeReusable) }

// seriesMode is the value of wire.HeaderJobSeries.
type seriesMode string

const (
	modeCoalesce seriesMode = "coalesce"
	modeReusable seriesMode = "reusable"
)

type seriesOption struct {
	cluster.SendOption // makes a send fail, because a plain message would silently not be coalesced
	mode               seriesMode
}

func newSeriesOption(mode seriesMode) seriesOption {
	return seriesOption{cluster.Header(wire.HeaderStartOnly, string(mode)), mode}
}

func newRunID(seriesID string) string { return seriesID + "#" + rand.Text()[:16] }

// readPointer returns the pointer of the series to which a run belongs, or an empty one that can be written. If a
// plain job of the kind has the ID, it returns that job instead.
func (s *store) readPointer(ctx context.Context, runID, kind string) (record, error) {
	empty := jobrecord.NewPointer(jobrecord.SeriesIDOf(runID), kind)
	s.expireInTest(ctx, empty.ID)
	p, err := s.records.Read(ctx, empty.ID)
	if err == nil && p.Kind != empty.Kind {
		p, err = s.records.HideIfAbandoned(ctx, p)
	}
	switch {
	case err != nil:
		return p, err
	case p.State == "":
		empty.Revision = p.Revision
		return empty, nil
	case p.Kind != empty.Kind && p.Kind != kind:
		return p, outcome.Conflict(fmt.Errorf("ID %.200s %w by a job of kind %s, not %s", p.ID, jobrecord.ErrIDInUse, p.Kind, kind))
	}
	return p, nil
}

// retainForFailedRun keeps a pointer that is about to drop a run for as long as that run can be retried. Without the
// pointer, the run would not know that a later one has replaced it.
func (s *store) retainForFailedRun(p, run *record) {
	if keep := s.now().Add(jobrecord.LongRetention).UTC(); run.IsRetryable() && keep.After(p.Keep) {
		p.Keep = keep
	}
}

// postponeExpiry retains a pointer beyond the given time.
func postponeExpiry(p *record, due time.Time) {
	if due.After(p.Due) {
		p.Due = due
	}
}

// readRun returns the record of a run that a pointer lists. It is empty if there is no such run.
func (s *store) readRun(ctx context.Context, run jobrecord.SeriesRun) (record, error) {
	if run.ID == "" {
		return record{}, nil
	}
	return s.records.Read(ctx, run.ID)
}

// findCoveringRun returns the run that makes another one unnecessary. The result is not active if there is none.
func (s *store) findCoveringRun(ctx context.Context, runs jobrecord.Series, mode seriesMode) (record, error) {
	next, err := s.readRun(ctx, runs.Next)
	if mode == modeCoalesce && (len(next.Steps) > 0 || next.Notes.Paged) {
		return record{}, err // A replayed dead letter resumes after its stored steps, which have not seen the new start.
	}
	if err != nil || next.IsActive() || mode == modeCoalesce {
		return next, err
	}
	return s.readRun(ctx, runs.Current)
}

type seriesKey struct {
	id, kind string
	mode     seriesMode
}

// startInSeries implements Start for a series. It returns jobrecord.ErrExists if a run of a Reusable ID is unfinished.
func (s *store) startInSeries(ctx context.Context, req *startRequest) error {
	job, err := s.packJob(ctx, req)
	if err != nil {
		return err
	}
	if job.event.Expected { // Each caller needs its own answer.
		return s.startRun(ctx, job)
	}
	// The concurrent starts of one series on a node share a request instead of contending for its pointer.
	_, err = s.seriesStarts.Do(ctx, seriesKey{req.event.ID, req.event.Kind, req.mode}, func() (struct{}, error) {
		return struct{}{}, outcome.Ignore(s.startRun(ctx, job), jobrecord.ErrExists)
	})
	return err
}

// startRun adds a run to a series. It returns jobrecord.ErrExists if another run covers the start.
func (s *store) startRun(ctx context.Context, job *packedJob) error {
	p, vacant, err := s.mergeAfterPlainJob(ctx, job)
	if err != nil {
		return err
	}
	if !vacant {
		return jobrecord.ErrExists
	}
	return s.admitRun(ctx, job, func() error {
		if err := outcome.Ignore(s.router.SendPrepared(ctx, job.firstMessage()), cluster.ErrDuplicate); err != nil {
			return err
		}
		return withOutcome(outcome.Unknown, s.enterRun(ctx, job, p))
	})
}

// admitRun calls add unless the bucket has no space for another run. The message of a run precedes its record, so the
// record comes too late to be refused.
func (s *store) admitRun(ctx context.Context, job *packedJob, add func() error) error {
	ctx, cancel := jobstore.WithTimeout(ctx)
	defer cancel()
	size := runBytes + 3*len(job.event.ID) // The pointer has the ID twice.
	return s.records.Space.Admit(ctx, size, false, func(context.Context) error { return add() })
}

// runBytes is about the size of a new run and its pointer.
const runBytes = 800

// pointerShare is the inverse of the share of max_payload that one run may take in its pointer.
const pointerShare = 3

// withOutcome applies outcome.Unknown or outcome.NotDelivered to an error that may be nil.
func withOutcome(wrap func(error) error, err error) error {
	if err == nil {
		return nil
	}
	return wrap(err)
}

// mergeStart merges a start into a run that covers it, and returns the pointer. vacant reports that there is no such run.
func (s *store) mergeStart(ctx context.Context, job *packedJob) (_ record, vacant bool, _ error) {
	for {
		p, err := s.readPointer(jobstore.ForUpdate(ctx), job.event.ID, job.event.Kind)
		if err != nil || p.Series.Lists(job.event.ID) {
			return p, false, err
		}
		if !p.IsPointer() {
			if err := s.meetPlainJob(ctx, &p, job); !errors.Is(err, jobstore.ErrConflict) {
				return p, false, err
			}
			continue
		}
		covering, err := s.findCoveringRun(ctx, p.Series, job.mode)
		switch {
		case err != nil:
			return p, false, err
		case !covering.IsActive():
			s.retainForFailedRun(&p, &covering)
			return p, true, nil
		case job.mode == modeCoalesce && p.Series.Next.Digest != job.bodyDigest():
			p.Series.Next.Digest = job.bodyDigest()
			p.Series.Next.Body = job.body()
			err = s.records.Write(ctx, &p)
		default:
			err = s.records.Confirm(ctx, &p)
		}
		if !errors.Is(err, jobstore.ErrConflict) {
			return p, false, err
		}
	}
}

// handlerPollInterval is how often a starter checks whether the handler of its run has entered the run in the pointer.
const handlerPollInterval = 10 * time.Millisecond

// enterRun creates the record of a run whose message is stored, and makes it the next run. p is the pointer as it
// was before the message was sent, so the write fails if anything has happened that the run's handler may have acted on.
//
// It returns jobrecord.ErrExists if another run has made this one unnecessary.
func (s *store) enterRun(ctx context.Context, job *packedJob, p record) error {
	ctx, cancel := jobstore.WithTimeout(ctx)
	defer cancel()
	e := job.event
	e.Admitted = true
	own, err := s.createRecord(ctx, e)
	if err == nil && own.State == jobrecord.Canceled && own.Error != mergedReason {
		// The message has been dropped, so no handler enters the run, and Get would not find it.
		p.Series.Next = jobrecord.SeriesRun{ID: own.ID}
		return outcome.Ignore(s.records.Write(ctx, &p), jobstore.ErrConflict)
	}
	err = outcome.Ignore(err, jobrecord.ErrExists)
	for untouched := true; err == nil && own.IsActive(); untouched = own.IsUntouched() {
		if untouched {
			p.Series.Next = jobrecord.SeriesRun{ID: own.ID, Digest: job.bodyDigest()}
			postponeExpiry(&p, own.Due)
			if err := s.records.Write(ctx, &p); !errors.Is(err, jobstore.ErrConflict) {
				return err
			}
		} else if !natsio.Sleep(ctx, handlerPollInterval) {
			return outcome.Ended(ctx)
		}
		var vacant bool
		if p, vacant, err = s.mergeStart(ctx, job); err != nil || p.Series.Lists(own.ID) {
			return outcome.Ignore(err, jobrecord.ErrNotStopped) // A plain job has taken the ID, and the handler waits for it.
		}
		if !vacant { // A run whose handler has begun makes this decision itself.
			_, err = s.records.Update(ctx, own.ID, jobrecord.Cancel{Matches: (*record).IsUntouched, Reason: mergedReason})
			if err = outcome.Ignore(err, ErrNotFound); err != nil || !job.event.Expected {
				return cmp.Or(err, jobrecord.ErrExists)
			}
		}
		own, err = s.records.Read(ctx, own.ID)
	}
	if err == nil && own.State == jobrecord.Canceled && own.Error == mergedReason {
		return jobrecord.ErrExists
	}
	return err
}

// mergedReason is the Job.Error of a run that was canceled because another run covers it.
const mergedReason = "merged into another run"
