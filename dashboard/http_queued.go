package dashboard

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natsio/clock"
)

const (
	maxPageBytes = 1 << 20 // of bodies, after which a page of queued messages ends early
	maxPurged    = 5000    // per request
)

// queuedMessage is an entry in the response of GET queued.
type queuedMessage struct {
	Ref         string              `json:"ref"`
	State       cluster.QueuedState `json:"state"`
	Kind        string              `json:"kind"`
	Group       string              `json:"group,omitempty"`
	Event       string              `json:"event,omitempty"` // requires Bodies, because a foreign subject can name a customer
	Node        string              `json:"node,omitempty"`
	From        string              `json:"from,omitempty"`
	Failures    int                 `json:"failures,omitempty"`
	Sent        time.Time           `json:"sent"`
	Due         time.Time           `json:"due,omitzero"`
	ContentType string              `json:"content_type,omitempty"`
	Size        int                 `json:"size"`
	DropOnly    bool                `json:"drop_only,omitempty"`

	// These fields require Bodies.
	ID        string            `json:"id,omitempty"`
	Key       string            `json:"key,omitempty"`
	Lane      string            `json:"lane,omitempty"`
	Header    map[string]string `json:"header,omitempty"`
	Body      string            `json:"body,omitempty"`
	Truncated bool              `json:"truncated,omitempty"`
}

func queuedMessageOf(m cluster.QueuedMessage, bodies bool) queuedMessage {
	out := queuedMessage{
		Ref: m.Ref, State: m.State, Kind: m.Kind, Group: m.Group, Node: m.Node, From: m.From, Failures: m.Failures,
		Sent: m.Sent.UTC(), Due: m.Due.UTC(), ContentType: m.Message.ContentType, Size: len(m.Message.Data), DropOnly: m.DropOnly,
	}
	if bodies {
		out.ID, out.Key, out.Lane, out.Header = m.ID, m.Key, m.Lane, flattenHeader(m.Header)
		out.Body, out.Truncated = formatBody(string(m.Message.Data))
	}
	if bodies && m.Group != "" {
		out.Event = m.Message.Name
	}
	return out
}

// parseQueuedFilter reads the filter that listing, counting and purging share. extra names further parameters.
func (h *handler) parseQueuedFilter(r *http.Request, extra ...string) (cluster.QueuedFilter, *query) {
	q := h.parseQuery(r, append(extra, "kind", "group", "state", "node", "before", "cursor"),
		[]string{"key", "lane", "id", "header"})
	return cluster.QueuedFilter{
		Kind: q.text("kind"), State: cluster.QueuedState(q.text("state")), Node: q.text("node"), Key: q.text("key"),
		Lane: q.text("lane"), ID: q.text("id"), Header: q.pairs("header"), SentBefore: q.time("before"), Cursor: q.text("cursor"),
		Group: q.text("group"),
	}, q
}

// scanSlice says how far one request has come in a search of the queues.
type scanSlice struct {
	Scanned int    `json:"scanned"`
	Next    string `json:"next,omitempty"` // the cursor of the next request; empty if the search is complete
}

var errSliceOver = errors.New("the time for this slice of the search is over")

// runSlice calls scan, and interrupts it between two batches once it has run for the given time.
func runSlice(
	ctx context.Context, f cluster.QueuedFilter, d time.Duration, scan func(context.Context, cluster.QueuedFilter) error,
) (s scanSlice, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	begin, start := time.Now(), f.Cursor
	f.Progress = func(p cluster.QueuedProgress) {
		s.Scanned = p.Scanned
		// A cursor that has not moved would make the client repeat the same slice forever.
		if time.Since(begin) >= d && p.Cursor != start || f.Limit > 0 && p.Matched >= f.Limit {
			s.Next = p.Cursor
			cancel(errSliceOver)
		}
	}
	if err = scan(ctx, f); s.Next != "" && isOnly(err, errSliceOver) {
		err = nil
	}
	return s, err
}

// isOnly is like errors.Is, but is false if err also wraps an unrelated error.
func isOnly(err, target error) bool {
	if joined, ok := err.(interface{ Unwrap() []error }); ok { //nolint:errorlint // This function walks the tree.
		for _, part := range joined.Unwrap() {
			if !isOnly(part, target) {
				return false
			}
		}
		return true
	}
	if inner := errors.Unwrap(err); inner != nil {
		return isOnly(inner, target)
	}
	return errors.Is(err, target)
}

// serveQueued returns one page of queued messages, or as much of it as one slice of the search has found.
func (h *handler) serveQueued(r *http.Request) (any, error) {
	f, q := h.parseQueuedFilter(r, "limit")
	limit, bodies := q.pageSize(), h.isAllowed(r, Bodies)
	if q.err != nil {
		return nil, q.err
	}
	messages, size, full := []queuedMessage{}, 0, false
	slice, err := runSlice(r.Context(), f, h.searchSlice, func(ctx context.Context, f cluster.QueuedFilter) error {
		for m, err := range h.inspector.node.Queued().Find(ctx, f) {
			if err != nil {
				return err
			}
			if full = len(messages) == limit || size > maxPageBytes; full {
				break
			}
			messages = append(messages, queuedMessageOf(m, bodies))
			size += len(messages[len(messages)-1].Body)
		}
		return nil
	})
	if full {
		slice.Next = messages[len(messages)-1].Ref
	}
	return struct {
		Messages []queuedMessage `json:"messages"`
		scanSlice
	}{messages, slice}, err
}

// countQueued counts the matches in one slice of the search. Its response has the time that a purge of them must pass.
func (h *handler) countQueued(r *http.Request) (any, error) {
	f, q := h.parseQueuedFilter(r)
	if q.err != nil {
		return nil, q.err
	}
	if f.SentBefore.IsZero() {
		f.SentBefore = clock.Of(h.inspector.node.Conn()).Now()
	}
	count := 0
	slice, err := runSlice(r.Context(), f, h.searchSlice, func(ctx context.Context, f cluster.QueuedFilter) (err error) {
		count, err = h.inspector.node.Queued().Count(ctx, f)
		return err
	})
	return struct {
		Count  int       `json:"count"`
		Before time.Time `json:"before"`
		scanSlice
	}{count, f.SentBefore.UTC(), slice}, err
}

// purgeQueued drops the matches in one slice of the search. Its filter is in the query, like that of the count.
func (h *handler) purgeQueued(r *http.Request) (any, error) {
	f, q := h.parseQueuedFilter(r)
	if f.SentBefore.IsZero() {
		q.fail("Pass the time that the count returned as the parameter before, so that newer messages are kept.")
	}
	if f.Kind+f.Group+f.Key+f.Lane+f.Node+f.ID == "" && len(f.Header) == 0 {
		q.fail("Select the messages by kind, group, key, lane, node, id or header.")
	}
	if q.err != nil {
		return nil, q.err
	}
	if err := decodeRequest(r, &struct{}{}); err != nil { // Part of a filter in the body must not be ignored.
		return nil, err
	}
	f.Limit = maxPurged
	done := 0
	slice, err := runSlice(r.Context(), f, h.searchSlice, func(ctx context.Context, f cluster.QueuedFilter) (err error) {
		done, err = h.inspector.node.Queued().DropAll(ctx, f)
		return err
	})
	return struct {
		Done int `json:"done"`
		scanSlice
	}{done, slice}, err
}

func (h *handler) applyToQueued(do func(cluster.QueuedMessages, context.Context, string) error) route {
	return func(r *http.Request) (any, error) {
		var q struct {
			Ref string `json:"ref"`
		}
		if err := decodeRequest(r, &q); err != nil {
			return nil, err
		}
		return struct{}{}, do(h.inspector.node.Queued(), r.Context(), q.Ref)
	}
}
