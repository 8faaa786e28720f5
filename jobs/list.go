package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/job/jobsearch"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

// Filter selects the jobs that match all of its non-zero fields, and a page of them.
type Filter struct {
	// Kind is the kind of the job's message.
	Kind string
	// State is the state that Get would report.
	State State
	// Status is the Job.Status, such as "retrying". State and Status ignore case and surrounding spaces, and each also
	// accepts the values of the other.
	Status string
	// WaitsFor selects suspended jobs by their Job.WaitsFor, such as "signal approval", by its first word, or by the name
	// alone. A name alone also matches the cases of AwaitAny.
	WaitsFor string
	// Labels are labels that the job has, with these exact values. See Label.
	Labels map[string]string
	// Since and Until select the jobs whose last update, Job.Changed, is at or after Since and before Until. Since also
	// speeds up a search of a large bucket, because older jobs are skipped.
	Since, Until time.Time

	// Limit is the number of jobs on a page. The default is 50, and the maximum is 1,000.
	Limit int
	// Cursor is the Page.Next of the previous page, or empty for the first page.
	Cursor string
	// MaxWait makes List return what it has found after about this long, which may be nothing, together with a cursor
	// to continue from. Use it to show the progress of a long search. By default, List returns when the page is full or
	// all jobs have been searched.
	MaxWait time.Duration
}

// Page is one page of the jobs that match a [Filter].
type Page struct {
	// Jobs are the matches, most recently updated first. To keep a page small, they have no Result, no Progress that
	// exceeds 1 KiB, and at most 1 KiB of their Error.
	Jobs []Job `json:"jobs"`
	// Next is the Filter.Cursor of the next page, or empty after the last one. It is safe to use in a URL and is valid
	// on any node. The next page may turn out to be empty.
	Next string `json:"next,omitempty"`
	// Searched is the share of the search that this page and the previous ones have covered, from 0 to 1.
	Searched float64 `json:"searched"`
}

const defaultLimit, maxLimit, maxListedText = 50, 1000, 1 << 10

// List returns a page of the jobs that match f, most recently updated first. A job that is updated while you read the
// pages moves to the front of the list, so the later pages do not include it.
//
// An index lets List skip most of the jobs that do not match. Jobs without an entry in it, such as those written by an
// earlier release, are read one by one. A search uses a bounded amount of memory and stops when ctx is done. While the
// cluster is busy, the searches of a node slow down after their first 300 ms, so that they do not compete with handlers.
//
// If f is invalid, [cluster.HTTPStatus] of the error is 400.
func List(ctx context.Context, n *cluster.Node, f Filter) (page Page, err error) {
	s := storeOf(n)
	page.Jobs = []Job{}
	ctx = read.AsOfNow(ctx)
	pauses := s.newPauseView(ctx)
	page.Next, page.Searched, err = s.visitMatches(ctx, f, jobsearch.Query{Pacer: &s.pacer}, func(j *record) bool {
		// A replica that lags can return an earlier revision of a job that is already on the page.
		if !slices.ContainsFunc(page.Jobs, func(listed Job) bool { return listed.ID == j.ID }) {
			page.Jobs = append(page.Jobs, pauses.explain(ctx, s.describe(j), j))
		}
		return len(page.Jobs) < cmp.Or(f.Limit, defaultLimit)
	})
	if err != nil {
		return Page{}, fmt.Errorf("jobs: list: %w", err)
	}
	return page, nil
}

// visitMatches calls visit for the jobs that match f, until it returns false or f.MaxWait has passed. It returns the
// values of Page.Next and Page.Searched.
func (s *store) visitMatches(
	ctx context.Context, f Filter, query jobsearch.Query, visit func(*record) bool,
) (next string, searched float64, err error) {
	f.normalize()
	at, err := jobsearch.ParseCursor(f.Cursor)
	if err := errors.Join(err, f.check()); err != nil {
		return "", 0, outcome.Invalid(err)
	}
	var deadline time.Time
	if f.MaxWait > 0 {
		deadline = time.Now().Add(f.MaxWait)
	}
	q := s.index.NewSearch(s.restrictQuery(query, &f))
	if err = q.SetPage(ctx, at, f.Since, f.Until); err == nil {
		err = q.Visit(ctx, deadline, visit)
	}
	if err != nil && ctx.Err() != nil {
		err = outcome.Ended(ctx)
	}
	next, searched = q.NextPage(at)
	return next, searched, err
}

// restrictQuery makes a query select the jobs that match a valid filter, without what a list omits.
func (s *store) restrictQuery(query jobsearch.Query, f *Filter) jobsearch.Query {
	query.Kind = f.Kind
	query.State = f.chooseIndexedState()
	query.Labels = f.Labels
	query.Records = s.records
	query.Matches = func(j *record) bool {
		isMatch := s.matchesFilter(j, f)
		trimForList(j)
		return isMatch
	}
	return query
}

// normalize corrects the fields that people type.
func (f *Filter) normalize() {
	f.Kind = cmp.Or(strings.TrimSpace(f.Kind), f.Kind)
	f.State = State(normalizeStatus(string(f.State)))
	f.Status = normalizeStatus(f.Status)
}

// chooseIndexedState returns the state under which the index has all matches. It lists running jobs as waiting too.
func (f *Filter) chooseIndexedState() jobrecord.State {
	state := jobrecord.State(cmp.Or(string(f.State), f.Status))
	if state.IsKnown() || state == "" && f.WaitsFor == "" {
		return state
	}
	return jobrecord.Waiting
}

func (f *Filter) check() error {
	var problems []error
	if f.Kind != "" {
		problems = append(problems, wire.CheckKind(f.Kind))
	}
	for _, word := range []string{string(f.State), f.Status} {
		if word != "" && !jobrecord.State(word).IsKnown() && !slices.Contains(listWaitingStatuses(), word) {
			problems = append(problems, fmt.Errorf("unknown state %.40q: use waiting, running, done, failed or canceled, or one of %s",
				word, strings.Join(listWaitingStatuses(), ", ")))
		}
	}
	if len(f.Labels) > maxLabels {
		problems = append(problems, fmt.Errorf("the filter has %d labels, but a job has at most %d", len(f.Labels), maxLabels))
	} else {
		for name, value := range f.Labels {
			problems = append(problems, checkLabel(name, value))
		}
	}
	if f.Limit < 0 || f.Limit > maxLimit {
		problems = append(problems, fmt.Errorf("the limit is %d: use 1 to %d, and a cursor for more", f.Limit, maxLimit))
	}
	if f.MaxWait < 0 {
		problems = append(problems, errors.New("Filter.MaxWait is negative"))
	}
	return errors.Join(problems...)
}

// matchesFilter reports whether a job matches f.
func (s *store) matchesFilter(j *record, f *Filter) bool {
	if f.Kind != "" && j.Kind != f.Kind || j.Changed.Before(f.Since) || !f.Until.IsZero() && !j.Changed.Before(f.Until) {
		return false
	}
	for name, value := range f.Labels {
		if j.Labels[name] != value {
			return false
		}
	}
	if f.State == "" && f.Status == "" && f.WaitsFor == "" {
		return true
	}

	job := s.describe(j)
	hasState := f.State == "" || f.State == job.State || string(f.State) == job.Status
	hasStatus := f.Status == "" || f.Status == job.Status || State(f.Status) == Waiting && job.State == Waiting
	return hasState && hasStatus && (f.WaitsFor == "" || matchesWait(&job, j, f.WaitsFor))
}

// trimForList removes what a list omits from a record.
func trimForList(j *record) {
	j.Result = nil
	j.Checkpoints = jobrecord.Checkpoints{}
	j.Input = jobrecord.Input{Route: j.Input.Route} // The route has the lane.
	j.Life.Body = nil
	j.Life.Standby.Body = nil
	signals := j.Notes.Signals
	j.Notes.Signals = nil
	for key, s := range signals {
		if key == j.Notes.Wait.Name || s.Mismatch != "" {
			s.Value = nil
			j.Notes.Signals = jobrecord.WithEntry(j.Notes.Signals, key, s)
		}
	}
	j.Error = jobrecord.Truncate(j.Error, maxListedText)
	if len(j.Progress) > maxListedText {
		j.Progress = nil
	}
}
