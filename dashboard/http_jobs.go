package dashboard

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/encoding/jsonshape"
	"github.com/catga/catga-go/jobs"
)

const maxChildStates = 100 // each costs one request

var errNoJobID = badRequest(`Specify the job's "id".`)

// parseJobFilter reads the filter that listing and counting share. extra names further parameters.
func (h *handler) parseJobFilter(r *http.Request, extra ...string) (jobs.Filter, *query) {
	q := h.parseQuery(r, append(extra, "kind", "state", "status", "since", "until", "cursor"), []string{"label", "waits_for"})
	return jobs.Filter{
		Kind: q.text("kind"), State: jobs.State(q.text("state")), Labels: q.pairs("label"), WaitsFor: q.text("waits_for"),
		Since: q.time("since"), Until: q.time("until"), Cursor: q.text("cursor"), MaxWait: h.searchSlice,
		Status: q.text("status"),
	}, q
}

// serveJobs returns one page of jobs, or as much of it as one slice of the search has found.
func (h *handler) serveJobs(r *http.Request) (any, error) {
	f, q := h.parseJobFilter(r, "limit")
	f.Limit = q.pageSize()
	if q.err != nil {
		return nil, q.err
	}
	page, err := jobs.List(r.Context(), h.inspector.node, f)
	bodies := h.isAllowed(r, Bodies)
	for i, j := range page.Jobs {
		if !bodies { // Fields are copied one by one, so that a new field of Job is hidden by default.
			waitType, _, _ := strings.Cut(j.WaitsFor, " ")
			page.Jobs[i] = jobs.Job{
				Kind: j.Kind, State: j.State, Status: j.Status, Node: j.Node, WaitsFor: waitType,
				Attempt: j.Attempt, StepAttempt: j.StepAttempt, MaxAttempts: j.MaxAttempts, NextRun: j.NextRun,
			}
		}
		page.Jobs[i].Changed = j.Changed.UTC()
	}
	return page, err
}

// countJobs counts the matches in one slice of the search.
func (h *handler) countJobs(r *http.Request) (any, error) {
	f, q := h.parseJobFilter(r)
	if q.err != nil {
		return nil, q.err
	}
	counts, err := jobs.Count(r.Context(), h.inspector.node, f)
	if !h.isAllowed(r, Bodies) {
		counts.Waits = groupByType(counts.Waits)
	}
	return counts, err
}

// groupByType removes the customer data from waits: their names, and the IDs of jobs.
func groupByType(waits []jobs.WaitCount) []jobs.WaitCount {
	groups := []jobs.WaitCount{}
	for _, w := range waits {
		waitType, _, _ := strings.Cut(w.WaitsFor, " ")
		at := slices.IndexFunc(groups, func(g jobs.WaitCount) bool { return g.Kind == w.Kind && g.WaitsFor == waitType })
		if at < 0 {
			at = len(groups)
			groups = append(groups, jobs.WaitCount{Kind: w.Kind, WaitsFor: waitType})
		}
		groups[at].Jobs += w.Jobs
		groups[at].Since = earliest(groups[at].Since, w.Since)
	}
	return groups
}

// jobDetail is the response of GET job.
type jobDetail struct {
	jobs.Detail
	// The result and the progress are text, because a browser would round the 64-bit numbers in them.
	Result    string              `json:"result,omitempty"`
	Progress  string              `json:"progress,omitempty"`
	Truncated bool                `json:"truncated,omitempty"`
	Children  map[string]childJob `json:"children"` // by ID; only the latest ones that still exist
	Family    []jobs.Relative     `json:"family"`
}

type childJob struct {
	Kind   string     `json:"kind"`
	State  jobs.State `json:"state"`
	Status string     `json:"status"`
}

// serveJob takes the ID from the query, because browsers and proxies normalize a path segment such as "..".
func (h *handler) serveJob(r *http.Request) (any, error) {
	if err := h.authorize(r, Read); err != nil {
		return nil, asForbidden(err)
	}
	q := h.parseQuery(r, []string{"id", "optional"}, nil)
	id := q.text("id")
	if q.err != nil {
		return nil, q.err
	} else if id == "" {
		return nil, errNoJobID
	}
	detail, err := jobs.Inspect(r.Context(), h.inspector.node, id)
	if trimmed := strings.TrimSpace(id); errors.Is(err, jobs.ErrNotFound) && trimmed != id && trimmed != "" {
		detail, err = jobs.Inspect(r.Context(), h.inspector.node, trimmed)
	}
	if q.Get("optional") == "true" && (errors.Is(err, jobs.ErrNotFound) || errors.Is(err, cluster.ErrMissing)) {
		return struct{}{}, nil
	}
	if err != nil {
		return nil, err
	}
	family, err := jobs.Family(r.Context(), h.inspector.node, detail.ID)
	if err != nil {
		return nil, err
	}
	for i := range family {
		family[i].Changed = family[i].Changed.UTC()
	}
	d := jobDetail{Detail: detail, Children: map[string]childJob{}, Family: family}
	d.Changed, d.Due = d.Changed.UTC(), d.Due.UTC()
	result, resultCut := formatBody(string(detail.Result))
	progress, progressCut := formatBody(string(detail.Progress))
	d.Result, d.Progress, d.Truncated = result, progress, resultCut || progressCut
	asked := 0
	for i, e := range slices.Backward(d.Timeline) {
		d.Timeline[i].Time, d.Timeline[i].Until, d.Timeline[i].Began = e.Time.UTC(), e.Until.UTC(), e.Began.UTC()
		if e.Type != jobs.EventChild || asked == maxChildStates {
			continue
		}
		asked++
		switch child, err := jobs.Get(r.Context(), h.inspector.node, e.Name); {
		case err == nil:
			d.Children[e.Name] = childJob{child.Kind, child.State, child.Status}
		case !errors.Is(err, jobs.ErrNotFound):
			return nil, err
		}
	}
	return d, nil
}

// jobAction is a function such as [jobs.Cancel].
type jobAction func(context.Context, *cluster.Node, string) error

func (h *handler) applyToJob(do jobAction) route {
	return func(r *http.Request) (any, error) {
		var q struct {
			ID string `json:"id"`
		}
		if err := decodeRequest(r, &q); err != nil {
			return nil, err
		} else if q.ID == "" {
			return nil, errNoJobID
		}
		return struct{}{}, do(r.Context(), h.inspector.node, q.ID)
	}
}

// applyToTree applies one of two actions, depending on whether the request includes the children of the job.
func (h *handler) applyToTree(alone, withChildren jobAction) route {
	return func(r *http.Request) (any, error) {
		var q struct {
			ID       string `json:"id"`
			Children bool   `json:"children"`
		}
		switch err := decodeRequest(r, &q); {
		case err != nil:
			return nil, err
		case q.ID == "":
			return nil, errNoJobID
		case q.Children:
			return struct{}{}, withChildren(r.Context(), h.inspector.node, q.ID)
		}
		return struct{}{}, alone(r.Context(), h.inspector.node, q.ID)
	}
}

func (h *handler) skipUndo(r *http.Request) (any, error) {
	if err := h.authorize(r, Bodies); err != nil { // A refusal reveals the names of the undos.
		return nil, asForbidden(err)
	}
	var q struct {
		ID   string `json:"id"`
		Name string `json:"name"`
	}
	if err := decodeRequest(r, &q); err != nil {
		return nil, err
	}
	if q.ID == "" || q.Name == "" {
		return nil, badRequest(`Specify the job's "id", and the "name" of the undo.`)
	}
	return struct{}{}, jobs.SkipUndo(r.Context(), h.inspector.node, q.ID, q.Name)
}

func (h *handler) signalJob(r *http.Request) (any, error) {
	var q struct {
		ID    string          `json:"id"`
		Name  string          `json:"name"`
		Value json.RawMessage `json:"value"`
		Check bool            `json:"check"`
	}
	if err := decodeRequest(r, &q); err != nil {
		return nil, err
	}
	// A job accepts only the first value of a signal, so a forgotten one must not count as null.
	if q.ID == "" || q.Name == "" || q.Value == nil {
		return nil, badRequest(`Specify the job's "id", and the "name" and "value" of the signal.`)
	}
	if q.Check {
		if err := h.authorize(r, Bodies); err != nil { // A mismatch reveals what the job waits for.
			return nil, asForbidden(err)
		}
		detail, err := jobs.Inspect(r.Context(), h.inspector.node, q.ID)
		if err != nil {
			return nil, err
		}
		shape := detail.Shapes[q.Name]
		if string(q.Value) == "null" && shape != "" && shape != "{}" { // It would arrive as a zero value, such as false.
			return nil, badRequest("The signal was not sent: the value must not be null.")
		}
		if err := jsonshape.Check(q.Value, shape); err != nil {
			return nil, badRequest("The signal was not sent: %.500v.", err)
		}
	}
	return struct{}{}, jobs.Signal(r.Context(), h.inspector.node, q.ID, q.Name, q.Value)
}
