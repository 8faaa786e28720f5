package dashboard

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/jobs"
)

const maxChildStates = 100 // each costs one request

var errNoJobID = badRequest(`Specify the job's "id".`)

// serveJobs returns one page of jobs, or as much of it as one slice of the search has found.
func (h *handler) serveJobs(r *http.Request) (any, error) {
	q := h.parseQuery(r, []string{"kind", "state", "since", "until", "limit", "cursor"}, []string{"label", "waits_for"})
	f := jobs.Filter{
		Kind: q.text("kind"), State: jobs.State(q.text("state")), Labels: q.pairs("label"), WaitsFor: q.text("waits_for"),
		Since: q.time("since"), Until: q.time("until"), Limit: q.pageSize(), Cursor: q.text("cursor"), MaxWait: h.searchSlice,
	}
	if q.err != nil {
		return nil, q.err
	}
	page, err := jobs.List(r.Context(), h.inspector.node, f)
	bodies := h.isAllowed(r, Bodies)
	for i, j := range page.Jobs {
		if !bodies { // Fields are copied one by one, so that a new field of Job is hidden by default.
			waitType, _, _ := strings.Cut(j.WaitsFor, " ")
			page.Jobs[i] = jobs.Job{Kind: j.Kind, State: j.State, Node: j.Node, Attempt: j.Attempt, WaitsFor: waitType}
		}
		page.Jobs[i].Changed = j.Changed.UTC()
	}
	return page, err
}

// jobDetail is the response of GET job.
type jobDetail struct {
	jobs.Detail
	// The result and the progress are text, because a browser would round the 64-bit numbers in them.
	Result    string              `json:"result,omitempty"`
	Progress  string              `json:"progress,omitempty"`
	Truncated bool                `json:"truncated,omitempty"`
	Children  map[string]childJob `json:"children"` // by ID; only the latest ones that still exist
}

type childJob struct {
	Kind  string     `json:"kind"`
	State jobs.State `json:"state"`
}

// serveJob takes the ID from the query, because browsers and proxies normalize a path segment such as "..".
func (h *handler) serveJob(r *http.Request) (any, error) {
	if err := h.authorize(r, Read); err != nil {
		return nil, asForbidden(err)
	}
	q := h.parseQuery(r, []string{"id"}, nil)
	id := q.text("id")
	if q.err != nil {
		return nil, q.err
	} else if id == "" {
		return nil, errNoJobID
	}
	detail, err := jobs.Inspect(r.Context(), h.inspector.node, id)
	if err != nil {
		return nil, err
	}
	d := jobDetail{Detail: detail, Children: map[string]childJob{}}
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
			d.Children[e.Name] = childJob{child.Kind, child.State}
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

func (h *handler) signalJob(r *http.Request) (any, error) {
	var q struct {
		ID    string          `json:"id"`
		Name  string          `json:"name"`
		Value json.RawMessage `json:"value"`
	}
	if err := decodeRequest(r, &q); err != nil {
		return nil, err
	}
	// A job accepts only the first value of a signal, so a forgotten one must not count as null.
	if q.ID == "" || q.Name == "" || q.Value == nil {
		return nil, badRequest(`Specify the job's "id", and the "name" and "value" of the signal.`)
	}
	return struct{}{}, jobs.Signal(r.Context(), h.inspector.node, q.ID, q.Name, q.Value)
}
