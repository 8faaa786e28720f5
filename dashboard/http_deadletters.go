package dashboard

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/jobs"
)

const maxBodyBytes = 64 << 10 // longer bodies are truncated

// kindGroupPrefix starts the ID of a synthetic group that contains all dead letters of one kind.
const kindGroupPrefix = "kind:"

func selectionOf(group string) Selection {
	if kind, ok := strings.CutPrefix(group, kindGroupPrefix); ok {
		return Selection{Kind: kind}
	}
	return Selection{Group: group}
}

// parseDeadSearch reads the parameters that narrow a request to the dead letters with a key, a lane or a header.
func (h *handler) parseDeadSearch(r *http.Request) (f cluster.DeadFilter, err error) {
	given := r.URL.Query()
	if !given.Has("key") && !given.Has("lane") && !given.Has("header") {
		return f, nil
	}
	q := h.parseQuery(r, []string{"group", "limit", "before"}, []string{"key", "lane", "header"})
	name, value, hasValue := strings.Cut(q.text("header"), "=")
	if hasValue && (name == "" || value == "") {
		q.fail("The parameter header must have the form name or name=value.")
	}
	f = cluster.DeadFilter{Key: q.text("key"), Lane: q.text("lane"), Header: name, HeaderValue: value}
	return f, q.err
}

// visibleGroups returns the groups that the viewer may see. An error can quote customer data, so a viewer without
// Bodies gets one group per kind.
func (h *handler) visibleGroups(r *http.Request, search cluster.DeadFilter) ([]Group, error) {
	if search != (cluster.DeadFilter{}) { // parseDeadSearch has required Bodies
		return h.inspector.findGroups(r.Context(), search)
	}
	all, err := h.inspector.Groups(r.Context())
	if err != nil || h.isAllowed(r, Bodies) {
		return all, err
	}
	out, at := []Group{}, map[string]int{}
	for _, g := range all {
		i, ok := at[g.Kind]
		if !ok {
			at[g.Kind] = len(out)
			g.ID, g.Reason = kindGroupPrefix+g.Kind, ""
			out = append(out, g)
			continue
		}
		o := &out[i]
		o.Count += g.Count
		if g.First.Before(o.First) {
			o.First = g.First
		}
		if g.Last.After(o.Last) {
			o.Last = g.Last
		}
		o.Nodes, o.From = sortedUnion(o.Nodes, g.Nodes), sortedUnion(o.From, g.From)
	}
	slices.SortStableFunc(out, func(a, b Group) int { return b.Count - a.Count })
	return out, nil
}

func sortedUnion(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

// serveDeadLetters returns the groups, or one page of the dead letters in a group.
func (h *handler) serveDeadLetters(r *http.Request) (any, error) {
	group, bodies := r.FormValue("group"), h.isAllowed(r, Bodies)
	search, err := h.parseDeadSearch(r)
	if err != nil {
		return nil, err
	}
	if group == "" {
		groups, err := h.visibleGroups(r, search)
		if err != nil {
			return nil, err
		}
		return map[string]any{"groups": groups, "kept_ms": h.readDeadRetention(r.Context())}, nil
	}
	which := selectionOf(group)
	which.search = search
	if !bodies && which.Kind == "" {
		return nil, &Problem{404, "no_such_group", fmt.Sprintf("Group %.200s does not exist.", group)}
	}
	limit, err1 := strconv.Atoi(cmp.Or(r.FormValue("limit"), "50"))
	before, err2 := strconv.ParseUint(cmp.Or(r.FormValue("before"), "0"), 10, 64)
	if err1 != nil || err2 != nil || limit < 1 {
		return nil, &Problem{400, "bad_request", "limit and before must be numbers, and limit must be at least 1."}
	}
	limit = min(limit, maxPageSize)
	which.Limit = limit + 1 // the extra one reveals whether there is another page
	letters, err := h.inspector.Letters(r.Context(), which, before)
	if err != nil {
		return nil, err
	}
	out := map[string]any{}
	if len(letters) > limit {
		letters = letters[:limit]
		out["next"] = letters[limit-1].Seq
	}
	for i := range letters {
		redactLetter(&letters[i], bodies)
	}
	out["letters"] = letters
	return out, nil
}

// readDeadRetention returns for how many milliseconds dead letters are kept, or -1 if they do not expire.
func (h *handler) readDeadRetention(ctx context.Context) int64 {
	if s, err := h.inspector.node.Streams().Get(ctx, wire.Dead.ShortName()); err == nil {
		return streamOf(s).MaxAgeMS
	}
	return (30 * 24 * time.Hour).Milliseconds() // the default
}

// serveDeadLetter returns one dead letter, and tells a viewer with Bodies whether it belongs to a job.
func (h *handler) serveDeadLetter(r *http.Request) (any, error) {
	seq, err := strconv.ParseUint(r.PathValue("seq"), 10, 64)
	if err != nil {
		return nil, badRequest("The sequence of a dead letter is a number.")
	}
	letters, err := h.inspector.Letters(r.Context(), Selection{Seqs: []uint64{seq}, Limit: 1}, 0)
	if err != nil {
		return nil, err
	} else if len(letters) == 0 {
		return nil, &Problem{http.StatusNotFound, "not_found", "This dead letter has been replayed or dropped, or has expired."}
	}
	l, bodies, isJob := letters[0], h.isAllowed(r, Bodies), false
	if bodies {
		// The dead letter is worth showing even if the NATS user may not read jobs.
		j, err := jobs.Get(r.Context(), h.inspector.node, l.ID)
		isJob = err == nil && j.Kind == l.Kind
	}
	redactLetter(&l, bodies)
	return struct {
		Letter
		Job bool `json:"job,omitempty"`
	}{l, isJob}, nil
}

// redactLetter removes what the viewer may not see, and formats the body.
func redactLetter(l *Letter, bodies bool) {
	if !bodies {
		// Fields are copied one by one, so that a new field of Letter is hidden by default.
		*l = Letter{
			Seq: l.Seq, Kind: l.Kind, From: l.From, Node: l.Node, Attempts: l.Attempts, Sent: l.Sent, Died: l.Died,
			ContentType: l.ContentType, Size: l.Size,
		}
		return
	}
	body, truncated := formatBody(l.Body)
	l.Body, l.Truncated = body, l.Truncated || truncated
}

// formatBody truncates a long body and omits a binary one.
func formatBody(body string) (text string, truncated bool) {
	if truncated = len(body) > maxBodyBytes; truncated {
		cut := maxBodyBytes
		for cut > 0 && !utf8.RuneStart(body[cut]) {
			cut--
		}
		body = body[:cut]
	}
	if !utf8.ValidString(body) {
		body = ""
	}
	return body, truncated
}

// decodeRequest rejects unknown fields, because ignoring a misspelled one would widen the request: {"node": "a"} would
// pause a kind on all nodes.
func decodeRequest(r *http.Request, into any) error {
	decoder := json.NewDecoder(r.Body)
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(into); err != nil {
		return &Problem{400, "bad_request", fmt.Sprintf("Invalid JSON in the request body: %.200v.", err)}
	}
	return nil
}

// settleBatch replays or drops one batch of a selection. The client repeats the request until none are left.
func (h *handler) settleBatch(r *http.Request, do func(context.Context, Selection) (Settled, error)) (any, error) {
	var q struct {
		Group string    `json:"group"`
		Seqs  []uint64  `json:"seqs"`
		Limit int       `json:"limit"`
		Until time.Time `json:"until"`
	}
	if err := decodeRequest(r, &q); err != nil {
		return nil, err
	}
	if (q.Group == "") == (len(q.Seqs) == 0) || q.Group == kindGroupPrefix { // an empty kind would select all dead letters
		return nil, &Problem{400, "bad_request", `Specify either "group" or "seqs".`}
	}
	if q.Limit < 0 {
		return nil, errNegativeLimit
	}
	search, err := h.parseDeadSearch(r)
	if err != nil {
		return nil, err
	} else if q.Group == "" && search != (cluster.DeadFilter{}) {
		return nil, badRequest(`A search narrows a "group", and cannot be combined with "seqs".`)
	}
	which := selectionOf(q.Group)
	which.Limit, which.Until, which.search = q.Limit, q.Until, search
	if q.Group == "" { // a request with a group may also contain an empty "seqs"
		which.Seqs = q.Seqs
	}
	return do(r.Context(), which)
}

func applyDemoAction(r *http.Request, do func(context.Context, string) error) (any, error) {
	var q struct {
		Node string `json:"node"`
	}
	if err := decodeRequest(r, &q); err != nil {
		return nil, err
	}
	return struct{}{}, do(r.Context(), q.Node)
}
