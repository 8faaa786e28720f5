package jobsearch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
)

// Cursor is a position in a search, which runs from high sequences of the bucket to low ones.
type Cursor struct {
	top  uint64 // where the first page began
	next uint64 // the highest sequence that has not been searched
}

// String returns the form that [ParseCursor] accepts.
func (c Cursor) String() string { return fmt.Sprintf("%x-%x", c.top, c.next) }

// ParseCursor returns the zero cursor for the empty string.
func ParseCursor(text string) (c Cursor, err error) {
	if text == "" {
		return c, nil
	}
	_, err = fmt.Sscanf(text[:min(len(text), 40)], "%x-%x", &c.top, &c.next)
	if err != nil || c.String() != text || c.next == 0 || c.next > c.top {
		return c, fmt.Errorf("the cursor %.40q is invalid: use the cursor of the previous page", text)
	}
	return c, nil
}

// SetPage sets the range to the jobs from a cursor on that were last updated in a period. A zero time is no limit.
func (q *Search) SetPage(ctx context.Context, at Cursor, since, until time.Time) error {
	info, err := provision.Describe(ctx, q.js, q.Cluster.Stream(wire.Jobs))
	if errors.Is(err, natsio.ErrMissing) { // No job has been started yet.
		return nil
	}
	if err != nil || info.State.Msgs == 0 {
		return err
	}
	state := &info.State
	q.entries = state.Msgs
	floor, err := q.findSequence(ctx, state, since)
	if err != nil {
		return err
	}
	start := state.LastSeq
	if at.next != 0 {
		start = min(start, at.next)
	} else if !until.IsZero() {
		end, err := q.findSequence(ctx, state, until)
		if err != nil {
			return err
		}
		start = min(start, end-1)
	}
	q.SetRange(floor, start, state.LastSeq)
	return nil
}

// NextPage returns the cursor that follows the page which began at another one, and the share of the search that is done.
func (q *Search) NextPage(began Cursor) (next string, searched float64) {
	if q.IsDone() {
		return "", 1
	}
	at := Cursor{top: cmp.Or(began.top, q.start), next: q.Position()}
	return at.String(), float64(at.top-at.next) / float64(at.top-q.floor+1)
}

// findSequence returns the sequence of the first message that was stored at or after t, or that follows the last one.
func (q *Search) findSequence(ctx context.Context, state *jetstream.StreamState, t time.Time) (seq uint64, err error) {
	switch {
	case !t.After(state.FirstTime):
		return state.FirstSeq, nil
	case t.After(state.LastTime):
		return state.LastSeq + 1, nil
	}
	err = natsio.Retry(ctx, q.NC, func(ctx context.Context) error {
		m, ok, err := read.Get(ctx, q.NC, q.Cluster.Stream(wire.Jobs), read.Query{StartTime: &t, NextBySubj: ">"})
		if seq = m.Seq; !ok {
			seq = state.LastSeq + 1
		}
		return err
	})
	return seq, err
}

// maxPasses ends [Index.VisitAll] on a busy cluster. Each pass is much shorter than the previous one.
const maxPasses = 5

// VisitAll calls visit for the matches that were last updated in a period, possibly more than once. A job that is updated
// during a search moves out of its range, so further passes cover what was written during the previous one.
//
// A job that changes faster than a pass eludes them all. The last pass therefore reads forward in batches, unless the query
// has a Pacer or the bucket is too large for them.
func (x *Index) VisitAll(ctx context.Context, query Query, since, until time.Time, visit func(*jobrecord.Record)) error {
	var covered uint64
	for pass := 1; pass <= maxPasses; pass++ {
		q := x.NewSearch(query)
		if err := q.SetPage(ctx, Cursor{}, since, until); err != nil || q.start <= covered {
			return err
		}
		q.floor = max(q.floor, covered+1)
		covered = q.start

		if pass == maxPasses && q.Pacer == nil && q.entries <= maxBatchedEntries {
			return q.visitToEnd(ctx, visit)
		}
		err := q.Visit(ctx, time.Time{}, func(j *jobrecord.Record) bool {
			visit(j)
			return true
		})
		if err != nil {
			return err
		}
	}
	return nil
}
