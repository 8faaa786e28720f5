package jobs

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/core"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/job/jobsearch"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/shutdown"
)

// CancelAll cancels the waiting and running jobs that match f, each like [Cancel], and returns their number, also after an
// error. For example, to cancel the jobs of one tenant:
//
//	canceled, err := jobs.CancelAll(ctx, node, jobs.Filter{Labels: map[string]string{"tenant": "17"}})
//
// It first searches for the jobs, and then cancels those that still match, oldest first. Their queued messages leave the
// queues together. It leaves alone the jobs that are running their undos, the children that do not match f themselves, and
// the starts that are still in an outbox. Jobs that are started during the call can be missed. So can a job that is updated
// many times a second, if the cluster has more than 250,000 jobs or writes them faster than this node can read them.
//
// After an error, call it again. If ctx is canceled, the call takes up to 10 s to remove the messages of the jobs that it
// has canceled so far. If the deadline of ctx passes, those messages stay queued until a worker discards them.
//
// Unlike [List], it does not slow down while the cluster is busy. Its search can then delay the writes of jobs like [Count].
//
// It refuses an empty filter, and one that has a Limit, a Cursor or a MaxWait. [cluster.HTTPStatus] of the error is then 400.
func CancelAll(ctx context.Context, n *cluster.Node, f Filter) (canceled int, err error) {
	f.normalize()
	if err := errors.Join(f.check(), f.checkForCancel()); err != nil {
		return 0, opError("cancel all", outcome.Invalid(err))
	}

	s := storeOf(n)
	selected, err := s.selectCancelable(ctx, &f)
	if operator := core.Of(n).Operator; operator != nil && err == nil {
		if err := operator.ConfirmCancel(len(selected)); err != nil {
			return 0, err
		}
	}
	if err == nil {
		canceled, err = s.cancelSelected(ctx, selected, &f)
	}
	return canceled, opError("cancel all", err)
}

// checkForCancel refuses a normalized filter that would cancel more than its caller has meant.
func (f *Filter) checkForCancel() error {
	words := f.Kind + string(f.State) + f.Status + strings.TrimSpace(f.WaitsFor)
	switch {
	case words == "" && len(f.Labels) == 0 && f.Since.IsZero() && f.Until.IsZero():
		return errors.New("the filter would cancel every job: set Kind, State, Status, WaitsFor, Labels, Since or Until")
	case f.Limit != 0, f.Cursor != "", f.MaxWait != 0:
		return errors.New("the filter selects a page, but all matches would be canceled: leave Limit, Cursor and MaxWait empty")
	}
	return nil
}

// selectedJob identifies a job that a search has found. A later job with its ID is not selected.
type selectedJob struct {
	id, incarnation string
	created         int64
}

func isCancelable(j *record) bool { return j.IsActive() && !j.IsUndoing() }

// selectCancelable returns the jobs that CancelAll has to cancel, oldest first, because those are the next to start.
func (s *store) selectCancelable(ctx context.Context, f *Filter) ([]selectedJob, error) {
	query := s.restrictQuery(jobsearch.Query{}, f)
	query.State = cmp.Or(query.State, jobrecord.Waiting) // The index then skips the jobs that have ended.

	found := map[string]selectedJob{}
	err := s.index.VisitAll(ctx, query, f.Since, f.Until, func(j *record) {
		if isCancelable(j) {
			found[j.ID] = selectedJob{j.ID, j.Notes.Incarnation, j.Created}
			core.Of(s.node).ShowProgress("Found", len(found), 0)
		}
	})
	if err != nil && ctx.Err() != nil {
		err = outcome.Ended(ctx)
	}

	return slices.SortedFunc(maps.Values(found), func(a, b selectedJob) int {
		return cmp.Or(cmp.Compare(a.created, b.created), strings.Compare(a.id, b.id))
	}), err
}

// cancelSelected cancels those of the selected jobs that still match f, and returns their number.
func (s *store) cancelSelected(ctx context.Context, selected []selectedJob, f *Filter) (int, error) {
	finishing, stop := shutdown.Extend(ctx, context.Canceled, interruptGrace)
	defer stop()
	bulk := &bulkCancel{store: s, total: len(selected)}
	defer bulk.dropMessages(finishing)

	matches := func(j *record) bool { return isCancelable(j) && s.matchesFilter(j, f) }
	err := flight.ForEach(maxBulkJobs, len(selected), func(i int) error {
		if ctx.Err() != nil {
			return outcome.Ended(ctx)
		}
		_, err := bulk.cancel(finishing, selected[i].id, jobrecord.Cancel{Incarnation: selected[i].incarnation, Matches: matches})
		return outcome.Ignore(err, ErrNotFound, ErrEnded)
	})
	return bulk.canceled, err
}
