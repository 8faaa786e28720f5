package jobs

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"regexp"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/flight"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/streams"
	"github.com/catga/catga-go/internal/wire"
)

// An ID that is started with Coalesce or Reusable names a series of runs. Each run is an ordinary job with an ID of its
// own, so it shares no steps, signals or deduplication with the others. The record under the series' ID is a pointer to
// the current run and the next one. These invariants hold:
//
//   - A run enters the pointer only after its message is stored, so a crash never leaves a start merged into a run that
//     cannot happen. If the starter crashes in between, the run's handler enters it.
//   - A run calls the user's handler only after it has made itself the current one, which it does only after its
//     predecessor has ended. A start that is merged into the next run therefore precedes that run.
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

// cutSeriesOption returns the mode of the last series option, or "", and the other options.
func cutSeriesOption(opts []cluster.SendOption) (mode seriesMode, rest []cluster.SendOption) {
	for _, o := range opts {
		if series, ok := o.(seriesOption); ok {
			mode = series.mode
		} else {
			rest = append(rest, o)
		}
	}
	return mode, rest
}

func newRunID(seriesID string) string { return seriesID + "#" + rand.Text()[:16] }

var runIDPattern = regexp.MustCompile(`^(.+)#[A-Z2-7]{16}$`)

// seriesIDOf returns the ID of the series to which a run belongs, or "" if newRunID did not make runID.
func seriesIDOf(runID string) string {
	if match := runIDPattern.FindStringSubmatch(runID); match != nil {
		return match[1]
	}
	return ""
}

// The state and the kind of a pointer match those of no job, so nodes of every release refuse its ID for a plain one.
const (
	pointerState      = State("series")
	pointerKindSuffix = " (started with Coalesce or Reusable)"
)

// series is the content of a pointer. A run that has ended may still be listed.
type series struct {
	Current seriesRun `json:"current,omitzero"`
	Next    seriesRun `json:"next,omitzero"`
}

type seriesRun struct {
	ID     string       `json:"id"`
	Digest string       `json:"digest,omitempty"` // of the body with which the run executes, if it is known
	Body   *encodedBody `json:"body,omitempty"`   // replaces the body of the run's message
}

type encodedBody struct {
	ContentType string `json:"content_type,omitempty"`
	Data        []byte `json:"data"`
}

func (s series) latestRun() string { return cmp.Or(s.Next.ID, s.Current.ID) }

func (s series) lists(runID string) bool { return s.Current.ID == runID || s.Next.ID == runID }

func (j *record) isPointer() bool { return j.State == pointerState }

// isActive reports whether the job exists and has not ended.
func (j *record) isActive() bool { return j.State != "" && !j.State.Ended() }

// postponeExpiry retains the record beyond the given time.
func (j *record) postponeExpiry(due time.Time) {
	if due.After(j.Due) {
		j.Due = due
	}
}

// readPointer returns the pointer of the series to which a run belongs, or an empty one that can be written.
func (s store) readPointer(ctx context.Context, run Job) (record, error) {
	id, kind := seriesIDOf(run.ID), run.Kind+pointerKindSuffix
	s.expireInTest(ctx, id)
	p, err := s.readRecord(ctx, id)
	switch {
	case err != nil:
		return p, err
	case p.State == "":
		return record{Job: Job{ID: id, Kind: kind, State: pointerState}, revision: p.revision}, nil
	case p.Kind != kind:
		return p, outcome.Conflict(fmt.Errorf("ID %.200s %w by a job of kind %s, not %s", id, errIDInUse, p.Kind, kind))
	}
	return p, nil
}

// readRun returns the record of a run that a pointer lists. It is empty if there is no such run.
func (s store) readRun(ctx context.Context, run seriesRun) (record, error) {
	if run.ID == "" {
		return record{}, nil
	}
	return s.readRecord(ctx, run.ID)
}

// findCoveringRun returns the run that makes another one unnecessary. The result is not active if there is none.
func (s store) findCoveringRun(ctx context.Context, runs series, mode seriesMode) (record, error) {
	next, err := s.readRun(ctx, runs.Next)
	if mode == modeCoalesce && (len(next.Steps) > 0 || next.notes.Paged) {
		return record{}, err // A replayed dead letter resumes after its stored steps, which have not seen the new start.
	}
	if err != nil || next.isActive() || mode == modeCoalesce {
		return next, err
	}
	return s.readRun(ctx, runs.Current)
}

type seriesKey struct {
	node     *cluster.Node
	id, kind string
	mode     seriesMode
}

// seriesStarts lets the concurrent starts of one series on a node share a request instead of contending for its pointer.
var seriesStarts flight.Group[seriesKey, struct{}]

// startRun implements Start for a series.
func (s store) startRun(ctx context.Context, job *packedJob) error {
	key := seriesKey{s.node, seriesIDOf(job.Record.ID), job.Record.Kind, job.Mode}
	_, err := seriesStarts.Do(ctx, key, func() (none struct{}, err error) {
		p, vacant, err := s.mergeStart(ctx, job)
		if err != nil || !vacant {
			return none, err
		}
		if err := s.node.SendPacked(ctx, []cluster.Packed{job.message}); err != nil {
			if batch, ok := errors.AsType[*cluster.BatchError](err); ok {
				err = batch.Errors[0]
			}
			return none, err
		}
		return none, withOutcome(outcome.Unknown, s.enterRun(ctx, job, p))
	})
	return withOutcome(outcome.NotDelivered, err) // An error that has no outcome yet occurred before any write.
}

// withOutcome applies outcome.Unknown or outcome.NotDelivered to an error that may be nil.
func withOutcome(wrap func(error) error, err error) error {
	if err == nil {
		return nil
	}
	return wrap(err)
}

// mergeStart merges a start into a run that covers it, and returns the pointer. vacant reports that there is no such run.
func (s store) mergeStart(ctx context.Context, job *packedJob) (_ record, vacant bool, _ error) {
	for {
		p, err := s.readPointer(ctx, job.Record.Job)
		if err != nil || p.Series.lists(job.Record.ID) {
			return p, false, err
		}
		covering, err := s.findCoveringRun(ctx, p.Series, job.Mode)
		switch {
		case err != nil:
			return p, false, err
		case !covering.isActive():
			return p, true, nil
		case job.Mode == modeCoalesce && p.Series.Next.Digest != job.bodyDigest():
			p.Series.Next.Digest, p.Series.Next.Body = job.bodyDigest(), &job.body
			if err = s.writeRecord(ctx, &p); !errors.Is(err, errConflict) && !errors.Is(err, cluster.ErrFull) {
				err = withOutcome(outcome.Unknown, err)
			}
		default:
			if job.Mode == modeReusable {
				s.warnIfReused(&covering, job.Digest)
			}
			err = s.confirmRecord(ctx, &p)
		}
		if !errors.Is(err, errConflict) {
			return p, false, err
		}
	}
}

// handlerPollInterval is how often a starter checks whether the handler of its run has entered the run in the pointer.
const handlerPollInterval = 10 * time.Millisecond

// enterRun creates the record of a run whose message is stored, and makes it the next run. p is the pointer as it
// was before the message was sent, so the write fails if anything has happened that the run's handler may have acted on.
func (s store) enterRun(ctx context.Context, job *packedJob, p record) error {
	ctx, cancel := withRequestTimeout(ctx)
	defer cancel()
	own, _, err := s.createRecord(ctx, &job.Record)
	for untouched := true; err == nil && own.isActive(); untouched = own.Attempt == 0 {
		if untouched {
			p.Series.Next = seriesRun{ID: own.ID, Digest: job.bodyDigest()}
			p.postponeExpiry(own.Due)
			if err := s.writeRecord(ctx, &p); !errors.Is(err, errConflict) {
				return err
			}
		} else if !streams.Wait(ctx, handlerPollInterval) {
			return outcome.Ended(ctx)
		}
		var vacant bool
		if p, vacant, err = s.mergeStart(ctx, job); err != nil || p.Series.lists(own.ID) {
			return err
		}
		if !vacant {
			return s.withdrawRun(ctx, own.ID)
		}
		own, err = s.readRecord(ctx, own.ID)
	}
	return err
}

// mergedReason is the Job.Error of a run that was canceled because it lost the race with a concurrent start.
const mergedReason = "merged into another run"

// withdrawRun cancels a run that another one covers, unless its handler has begun and so makes that decision itself.
func (s store) withdrawRun(ctx context.Context, runID string) error {
	return s.updateRecord(ctx, runID, func(j *record) error {
		if j.State != Waiting || j.Attempt > 0 {
			return errNoChange
		}
		j.State, j.Error = Canceled, mergedReason
		return nil
	})
}
