// Package jobsearch finds jobs in their bucket by kind, state and labels. index.go writes the index, search.go walks the
// bucket with its help, and batch.go reads its dense parts. page.go divides a search into pages, and survey.go describes a
// range for the census.
package jobsearch

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/job/jobstore"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/pace"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
)

const (
	segmentsPerWindow = 128
	windowSpan        = segmentsPerWindow * segmentSpan
	firstWindowSpan   = 2 * segmentSpan

	// The replies to concurrent reads must stay well below the 64 MiB that a server buffers for a client.
	maxReads, maxReadBytes = 32, 32 << 20

	// maxLag is by how many writes a replica may lag without making a search visit a job twice.
	maxLag = 10_000
)

// Query describes the jobs to find. Kind, State, Root and Labels only let the index skip records, and Matches decides.
type Query struct {
	Kind    string                       // empty for any
	State   jobrecord.State              // empty for any; Waiting covers every unsettled job
	Root    string                       // see jobrecord.Record.Root; empty for any
	Labels  map[string]string            // that the job must have
	Matches func(*jobrecord.Record) bool // may modify the record
	Pacer   *pace.Pacer                  // slows the search down while the cluster is busy; nil for never
	Records *jobstore.Store              // recognizes the records that a crash has revived; nil to match those too
	// MayBatch lets the search read far ahead, which briefly holds up the writes to the bucket: see batch.go.
	MayBatch bool
}

// Search walks the bucket from its newest message to its oldest, one window of sequences at a time. The index reduces a
// window to the spans that may hold a match. The windows start small and double, so that the cost of a page is
// proportional to the sequences that it covers.
//
// The server reads only forwards. A read at the start of a span returns its first message, and the rest of the span is
// bisected, upper half first. This takes at most two reads per message, however many sequences have been deleted.
type Search struct {
	*Index
	Query
	js     jetstream.JetStream
	tags   []tag   // that every match has
	survey *survey // replaces the matches, if it is set

	start, floor     uint64 // the highest and the lowest sequence to search
	unopened         uint64 // the highest sequence below the windows so far
	windowSize       uint64
	isIndexed        bool              // whether the index describes the current window
	entries          uint64            // how many the bucket has, if SetPage has found that out
	nextSegment      uint64            // the highest segment below the start that has not been read
	above, lastAbove uint64            // the highest segment above the start that has been read, and that is worth reading
	skipped          map[uint64]uint64 // a sparse bit set of the sequences that the index rules out
	newest           map[string]uint64 // by subject, the highest sequence that was read within maxLag of the start
	spans            []span            // the rest of the current window, as a stack with the highest span on top
}

// span is a range of sequences that has yet to be read, or a match that waits for the spans above it.
type span struct {
	low, high uint64
	match     *jobrecord.Record
	subject   string // of the match
}

// NewSearch returns a search that is done, until it gets a range.
func (x *Index) NewSearch(query Query) *Search {
	js, _ := jetstream.New(x.NC) // This fails only for an invalid option.
	return &Search{
		Index: x, Query: query, js: js, tags: query.requiredTags(),
		floor: 1, windowSize: firstWindowSpan, skipped: map[uint64]uint64{}, newest: map[string]uint64{},
	}
}

// SetRange sets the lowest and the highest sequence to search, given the last one of the bucket.
func (q *Search) SetRange(floor, start, last uint64) {
	q.floor = max(floor, 1)
	q.start = start
	q.unopened = start
	q.nextSegment = start / segmentSpan
	q.above = q.nextSegment
	q.lastAbove = min(start+windowSpan, last) / segmentSpan
}

// MatchMessage returns the job that a message of the bucket holds, or nil if it is no match.
func (q *Search) MatchMessage(m read.Message) *jobrecord.Record {
	if !isRecord(m) {
		return nil
	}
	j, err := jobstore.Decode(m)
	if err != nil || !j.IsJob() || !j.State.IsKnown() || !q.Matches(&j) {
		return nil
	}
	return &j
}

// Position returns the highest sequence that has not been searched.
func (q *Search) Position() uint64 {
	if len(q.spans) > 0 {
		return q.spans[len(q.spans)-1].high
	}
	return q.unopened
}

// IsDone reports whether the whole range has been searched.
func (q *Search) IsDone() bool { return q.Position() < q.floor }

// Visit calls visit for each match until it returns false, or until the deadline has passed, unless that is zero.
func (q *Search) Visit(ctx context.Context, deadline time.Time, visit func(*jobrecord.Record) bool) error {
	// A position that has not moved would let a caller with a short deadline repeat the same work forever.
	for !q.IsDone() && (deadline.IsZero() || time.Now().Before(deadline) || q.Position() == q.start) {
		if err := q.advance(ctx); err != nil {
			return err
		}
		for j := q.takeMatch(); j != nil; j = q.takeMatch() {
			revived, err := q.isRevived(ctx, j)
			if err != nil {
				q.spans = append(q.spans, span{low: j.Revision, high: j.Revision}) // The search resumes here.
				return err
			}
			if !revived && !visit(j) {
				return nil
			}
		}
	}
	return nil
}

func (q *Search) isRevived(ctx context.Context, j *jobrecord.Record) (bool, error) {
	if q.Records == nil {
		return false, nil
	}
	return q.Records.IsRevived(ctx, j)
}

// takeMatch returns the next match, or nil if it is not known yet.
func (q *Search) takeMatch() *jobrecord.Record {
	for top := len(q.spans) - 1; top >= 0 && q.spans[top].match != nil; top-- {
		s := q.spans[top]
		q.spans[top] = span{}
		q.spans = q.spans[:top]
		if s.high >= q.newest[s.subject] { // A replica that lags still has the revisions that were just replaced.
			return s.match
		}
	}
	return nil
}

// advance makes one round of requests.
func (q *Search) advance(ctx context.Context) error {
	step := q.readSpans
	if len(q.spans) == 0 {
		step = q.openWindow
	} else if bottom, wanted := q.planBatch(); wanted > 0 {
		step = func(ctx context.Context) error { return q.readBatch(ctx, bottom, wanted) }
	}
	if q.Pacer == nil {
		return natsio.Retry(ctx, q.NC, step, natsio.LargeReply())
	}
	if q.Pacer.Wait(ctx, q.js, q.Cluster); ctx.Err() != nil {
		return ctx.Err()
	}
	begin := time.Now()
	err := natsio.Retry(ctx, q.NC, step, natsio.LargeReply())
	q.Pacer.Charge(time.Since(begin))
	return err
}

// openWindow reads the index of the next window, and stacks the spans that remain.
func (q *Search) openWindow(ctx context.Context) error {
	high := q.unopened
	low := high + 1 - min(q.windowSize, windowSpan, high+1-q.floor)
	var subjects []string
	for n := (low + segmentSpan - 1) / segmentSpan; n <= q.nextSegment; n++ {
		subjects = append(subjects, q.indexSubject(n))
	}
	// The more nodes write, the later each one publishes its entries. The segments above the start therefore also describe
	// the first windows, and the search reads further up as it goes further down.
	above := min(q.above+q.windowSize/segmentSpan, q.lastAbove)
	for n := q.above + 1; n <= above; n++ {
		subjects = append(subjects, q.indexSubject(n))
	}
	var segments []read.Message
	if len(subjects) > 0 {
		var err error
		segments, err = read.PeekPage(ctx, q.NC, q.Cluster.Stream(wire.Jobs),
			read.Query{MultiLast: subjects, Batch: len(subjects), MaxBytes: maxReadBytes})
		if err != nil {
			return err
		}
	}
	q.isIndexed = len(segments) > 0
	if !q.isIndexed {
		// The index has expired here, and so have most records. Doubling the window crosses any gap quickly.
		low = high + 1 - min(q.windowSize, high+1-q.floor)
		q.windowSize *= 2
		q.spans = append(q.spans, span{low: low, high: high})
	} else {
		q.windowSize = min(2*q.windowSize, windowSpan)
		q.applySegments(segments)
		q.stackSpans(low, high)
	}
	q.unopened, q.nextSegment, q.above = low-1, (low-1)/segmentSpan, above
	maps.DeleteFunc(q.skipped, func(word, _ uint64) bool { return word > q.unopened/64 })
	return nil
}

func (q *Search) applySegments(segments []read.Message) {
	for _, m := range segments {
		q.skip(m.Seq)
		decodeSegment(m.Data, func(e indexEntry) {
			if q.survey != nil {
				q.survey.addEntry(e)
				q.skip(e.seq)
				return
			}
			q.skip(e.replaced)
			if !e.hasTags(q.tags) {
				q.skip(e.seq)
			}
		})
	}
}

func (q *Search) skip(seq uint64) {
	if q.floor <= seq && seq <= q.unopened {
		q.skipped[seq/64] |= 1 << (seq % 64)
	}
}

// stackSpans stacks the runs of sequences that the index has not ruled out.
func (q *Search) stackSpans(low, high uint64) {
	word := q.skipped[low/64]
	for seq := low; seq <= high; seq++ {
		if seq%64 == 0 {
			word = q.skipped[seq/64]
		}
		switch top := len(q.spans) - 1; {
		case word&(1<<(seq%64)) != 0:
		case top >= 0 && q.spans[top].high == seq-1:
			q.spans[top].high = seq
		default:
			q.spans = append(q.spans, span{low: seq, high: seq})
		}
	}
}

// ReadsPerRound returns how many records can be read concurrently.
func (q *Search) ReadsPerRound() int {
	return min(max(int(maxReadBytes/max(q.NC.MaxPayload(), 1)), 1), maxReads)
}

// readSpans reads the first message of each of the highest spans.
func (q *Search) readSpans(ctx context.Context) error {
	reads := q.ReadsPerRound()
	var seqs []uint64
	bottom := len(q.spans)
	for bottom > 0 && len(seqs) < reads {
		if bottom--; q.spans[bottom].match == nil {
			seqs = append(seqs, q.spans[bottom].low)
		}
	}
	found, err := read.NextEach(read.ProveAbsence(ctx), q.NC, q.Cluster.Stream(wire.Jobs), seqs)
	if err != nil {
		return err
	}
	if q.survey != nil && slices.ContainsFunc(found, func(m read.Message) bool { return m.Seq == 0 }) {
		return ErrCutShort
	}
	var rest []span
	for _, s := range q.spans[bottom:] {
		if s.match != nil {
			rest = append(rest, s)
			continue
		}
		m := found[len(found)-1]
		if found = found[:len(found)-1]; m.Seq < s.low || m.Seq > s.high {
			continue
		}
		rest = q.appendMatch(rest, m)
		middle := m.Seq + (s.high-m.Seq)/2
		for _, half := range []span{{low: m.Seq + 1, high: middle}, {low: middle + 1, high: s.high}} {
			if half.low <= half.high {
				rest = append(rest, half)
			}
		}
	}
	q.spans = append(q.spans[:bottom], rest...)
	return nil
}

// appendMatch examines a message that the search has read, and appends its span if it is a match.
func (q *Search) appendMatch(spans []span, m read.Message) []span {
	if q.start-m.Seq < maxLag {
		q.newest[m.Subject] = max(q.newest[m.Subject], m.Seq)
	}
	if q.survey != nil {
		q.survey.addMessage(m)
	} else if j := q.MatchMessage(m); j != nil {
		spans = append(spans, span{low: m.Seq, high: m.Seq, match: j, subject: m.Subject})
	}
	return spans
}
