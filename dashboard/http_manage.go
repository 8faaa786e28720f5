package dashboard

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/jobs"
)

const (
	defaultPageSize, maxPageSize = 50, 500
	// defaultSearchSlice is how long one request searches. The client then shows the progress and asks for the next
	// slice, so the server keeps no state, and a search stops as soon as nobody asks.
	defaultSearchSlice = time.Second
)

// addManagementRoutes adds the routes that call the Inspector's node directly.
func (h *handler) addManagementRoutes(add func(pattern string, need Action, f route)) {
	handle := func(pattern string, need Action, f route) {
		add(pattern, need, func(r *http.Request) (any, error) {
			if err := h.inspector.checkConnected(); err != nil {
				return nil, err
			}
			document, err := f(r)
			return document, h.inspector.explainError(err)
		})
	}
	handle("GET jobs", Read, h.serveJobs)
	handle("GET jobs/count", Read, h.countJobs)
	handle("GET job", Bodies, h.serveJob)
	handle("POST job/retry", Run, h.applyToTree(jobs.Retry, jobs.RetryWithChildren))
	handle("POST job/delete", Discard, h.applyToJob(jobs.Delete))
	handle("POST job/cancel", Discard, h.applyToTree(jobs.Cancel, jobs.CancelWithChildren))
	handle("POST job/skip-undo", Discard, h.skipUndo)
	handle("POST job/signal", Signal, h.signalJob)
	handle("GET queued", Read, h.serveQueued)
	handle("GET queued/count", Read, h.countQueued)
	handle("POST queued/run", Run, h.applyToQueued(cluster.QueuedMessages.RunNow))
	handle("POST queued/drop", Discard, h.applyToQueued(cluster.QueuedMessages.Drop))
	handle("POST queued/dead-letter", Discard, h.applyToQueued(cluster.QueuedMessages.DeadLetter))
	handle("POST queued/purge", Discard, h.purgeQueued)
	handle("GET dead/{seq}", Read, h.serveDeadLetter)
	handle("GET paused", Read, h.servePausedKinds)
	handle("GET groups", Read, h.serveSubscriptions)
	handle("POST groups/rewind", Seek, h.seekGroup("beginning", (*cluster.Node).RewindGroup, h.hasNothingToRepeat))
	handle("POST groups/skip", Seek, h.seekGroup("end", (*cluster.Node).SkipGroup, h.hasNothingToSkip))
	handle("GET schedules", Read, h.serveSchedules)
	handle("POST schedules/trigger", Run, h.applyToSchedule((*cluster.Node).TriggerSchedule))
	handle("POST schedules/pause", Pause, h.applyToSchedule((*cluster.Node).PauseSchedule))
	handle("POST schedules/resume", Pause, h.applyToSchedule((*cluster.Node).ResumeSchedule))
	handle("GET owners/task", Bodies, h.serveTaskHolder)
	handle("GET presence", Read, h.serveDirectories)
	handle("GET presence/{name}", Read, h.serveDirectory)
	handle("GET stores", Read, h.serveStores)
	handle("GET stores/{name}", StateValues, h.searchStore)
	handle("GET streams", Read, h.serveStreams)
	handle("POST streams/{name}", Configure, h.updateStream)
	handle("POST nodes/{id}/retire", Retire, h.retireNode)
}

// operationPrefix matches the start of an error, such as "jobs: retry: ", which tells a viewer nothing.
var operationPrefix = regexp.MustCompile(`^(cluster|jobs): ([a-z ]+: )?`)

// explainError is toProblem for operations that can fail because of the request.
func (i *Inspector) explainError(err error) error {
	if _, ok := errors.AsType[*Problem](err); ok || err == nil {
		return err
	}
	status, code := cluster.HTTPStatus(err), ""
	switch {
	case errors.As(err, new(provision.ServerError)):
		status, code = http.StatusConflict, "server_unfit"
	case errors.Is(err, provision.ErrNoStorage):
		status, code = http.StatusConflict, "no_storage"
	case errors.Is(err, cluster.ErrWouldDiscard):
		code = "would_discard"
	case errors.Is(err, cluster.ErrUnconfirmed):
		code = "unconfirmed"
	case status == http.StatusBadRequest:
		code = "bad_request"
	case status == http.StatusRequestEntityTooLarge:
		code = "too_large"
	case status == http.StatusConflict, errors.Is(err, cluster.ErrNotDelayed),
		errors.Is(err, jobs.ErrTimeout): // its own status is 408, after which browsers repeat the request
		status, code = http.StatusConflict, "conflict"
	case status == http.StatusNotFound, errors.Is(err, cluster.ErrMissing):
		status, code = http.StatusNotFound, "not_found"
	default:
		return i.toProblem(err)
	}
	return &Problem{status, code, "The request failed: " + operationPrefix.ReplaceAllString(err.Error(), "") + "."}
}

func badRequest(format string, args ...any) *Problem {
	return &Problem{http.StatusBadRequest, "bad_request", fmt.Sprintf(format, args...)}
}

// query reads the parameters of a request and remembers the first problem with them.
type query struct {
	url.Values
	err error
}

// parseQuery rejects unknown, empty and malformed parameters, because ignoring one would widen a filter. Those in
// private are customer data: a viewer without Bodies could otherwise guess at it by searching.
func (h *handler) parseQuery(r *http.Request, public, private []string) *query {
	values, err := url.ParseQuery(r.URL.RawQuery)
	q := &query{Values: values}
	if err != nil {
		q.fail("Invalid query: %.200v.", err)
	}
	for name, given := range values {
		switch {
		case !slices.Contains(public, name) && !slices.Contains(private, name):
			q.fail("Unknown parameter %.40q. Use %s.", name, strings.Join(slices.Concat(public, private), ", "))
		case slices.Contains(given, ""):
			q.fail("The parameter %s is empty. Omit it to match everything.", name)
		}
	}
	if slices.ContainsFunc(private, values.Has) {
		if err := h.authorize(r, Bodies); err != nil {
			q.err = asForbidden(err)
		}
	}
	return q
}

func (q *query) fail(format string, args ...any) {
	if q.err == nil {
		q.err = badRequest(format, args...)
	}
}

func (q *query) text(name string) string {
	if len(q.Values[name]) > 1 {
		q.fail("The parameter %s is given more than once.", name)
	}
	return q.Get(name)
}

func (q *query) time(name string) time.Time {
	t, err := time.Parse(time.RFC3339, q.text(name))
	if err != nil && q.Has(name) {
		q.fail("The parameter %s must be a time such as 2026-03-04T10:00:00Z.", name)
	}
	return t
}

func (q *query) pageSize() int {
	if !q.Has("limit") {
		return defaultPageSize
	}
	n, err := strconv.Atoi(q.text("limit"))
	if err != nil || n < 1 {
		q.fail("The parameter limit must be a number of at least 1.")
	}
	return min(n, maxPageSize)
}

// pairs returns the values of a repeatable parameter of the form NAME=VALUE.
func (q *query) pairs(parameter string) map[string]string {
	all := map[string]string{}
	for _, pair := range q.Values[parameter] {
		name, value, ok := strings.Cut(pair, "=")
		if _, repeated := all[name]; !ok || name == "" || repeated {
			q.fail("Each %s must have the form name=value and a name of its own, unlike %.80q.", parameter, pair)
		}
		all[name] = value
	}
	return all
}
