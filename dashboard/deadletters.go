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
)

const (
	maxBodyBytes = 64 << 10 // longer bodies are truncated
	maxLetters   = 500      // per response
)

// kindGroupPrefix starts the ID of a synthetic group that contains all dead letters of one kind.
const kindGroupPrefix = "kind:"

func selectionOf(group string) Selection {
	if kind, ok := strings.CutPrefix(group, kindGroupPrefix); ok {
		return Selection{Kind: kind}
	}
	return Selection{Group: group}
}

// visibleGroups returns the groups that the viewer may see. An error can quote customer data, so a viewer without
// Bodies gets one group per kind.
func (h *handler) visibleGroups(r *http.Request) ([]Group, error) {
	all, err := h.source.Groups(r.Context())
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
	if group == "" {
		groups, err := h.visibleGroups(r)
		return map[string]any{"groups": groups, "kept_ms": (30 * 24 * time.Hour).Milliseconds()}, err
	}
	which := selectionOf(group)
	if !bodies && which.Kind == "" {
		return nil, &Problem{404, "no_such_group", fmt.Sprintf("Group %.200s does not exist.", group)}
	}
	limit, err1 := strconv.Atoi(cmp.Or(r.FormValue("limit"), "50"))
	before, err2 := strconv.ParseUint(cmp.Or(r.FormValue("before"), "0"), 10, 64)
	if err1 != nil || err2 != nil || limit < 1 {
		return nil, &Problem{400, "bad_request", "limit and before must be numbers, and limit must be at least 1."}
	}
	limit = min(limit, maxLetters)
	which.Limit = limit + 1 // the extra one reveals whether there is another page
	letters, err := h.source.Letters(r.Context(), which, before)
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

// redactLetter removes what the viewer may not see, truncates a long body and omits a binary one.
func redactLetter(l *Letter, bodies bool) {
	if !bodies {
		l.Reason, l.Body, l.Stack, l.Header = "", "", "", nil
		return
	}
	if len(l.Body) > maxBodyBytes {
		cut := maxBodyBytes
		for cut > 0 && !utf8.RuneStart(l.Body[cut]) {
			cut--
		}
		l.Body, l.Truncated = l.Body[:cut], true
	}
	if !utf8.ValidString(l.Body) {
		l.Body = ""
	}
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
func settleBatch(r *http.Request, do func(context.Context, Selection) (Settled, error)) (any, error) {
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
	which := selectionOf(q.Group)
	which.Limit, which.Until = q.Limit, q.Until
	if q.Group == "" { // a request with a group may also contain an empty "seqs"
		which.Seqs = q.Seqs
	}
	return do(r.Context(), which)
}

func applyPause(r *http.Request, do func(context.Context, string, []string) error) (any, error) {
	var q struct {
		Nodes []string `json:"nodes"`
	}
	if err := decodeRequest(r, &q); err != nil {
		return nil, err
	}
	if q.Nodes != nil && len(q.Nodes) == 0 || slices.Contains(q.Nodes, "") {
		return nil, &Problem{400, "bad_request", `"nodes" is empty or has an empty ID. Omit it to select all nodes.`}
	}
	return struct{}{}, do(r.Context(), r.PathValue("kind"), q.Nodes)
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
