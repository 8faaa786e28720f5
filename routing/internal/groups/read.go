package groups

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/pubsub/groupstate"
	"github.com/catga/catga-go/internal/risk"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/routing/stats"
)

// The server republishes every event as a core NATS message; this is the feed. The feed is at most once, so a message
// from it is used only if it provably follows the cursor. Otherwise it just prompts a read from the stream.

const (
	pageSize  = 1000    // events per read
	pageBytes = 4 << 20 // bytes per read
	feedSize  = 1024
)

// reading is the dispatcher's state for reading the stream.
type reading struct {
	filter  string // a pattern that covers all subscriptions
	feed    chan *nats.Msg
	feedSub *nats.Subscription
	dropped atomic.Bool    // the feed has overflowed
	foreign *foreignSource // nil for the cluster's own events

	cursor       uint64 // the last event that was read
	lastSeen     uint64 // the dispatcher reads while cursor < lastSeen
	newestSeen   int64  // at least the timestamp of every event up to cursor
	readInFlight bool
	retryReadAt  time.Time
	// behind means that the dispatcher may have been away from the end of the stream for long enough to lose events.
	behind bool

	bounds       groupstate.Bounds
	settledLast  uint64 // bounds.Last of the poll before the latest, which every stream leader has applied by now
	pollInFlight bool
	nextPoll     time.Time
	reconnects   uint64
}

// page is the result of one read.
type page struct {
	events  []read.Message
	replies []string // the ack subjects, for a foreign stream
	more    bool     // further events are waiting
	end     bool     // the server has confirmed that there are none
}

// openFeed subscribes to the feed of the cluster's own events.
func (d *dispatcher) openFeed() (err error) {
	d.filter = d.subs[0].start.Pattern
	for _, s := range d.subs {
		d.filter = groupstate.Union(d.filter, s.start.Pattern)
	}
	feed := make(chan *nats.Msg, feedSize)
	d.feed = feed
	d.feedSub, err = d.Store.NC.Subscribe(d.stored.Names.Subject(wire.EventFeed, d.filter), func(m *nats.Msg) {
		if len(m.Data) > maxCachedEvent { // It will not be cached, so only its size matters.
			m.Data = d.oversized
		}
		select {
		case feed <- m:
		default:
			d.dropped.Store(true)
		}
	})
	return err
}

func (d *dispatcher) closeSource() {
	if d.feedSub != nil {
		_ = d.feedSub.Unsubscribe()
	}
	if d.foreign != nil {
		_ = d.foreign.inbox.Unsubscribe()
	}
}

// handleFeedMessage adds a republished event unless there may be a gap before it.
func (d *dispatcher) handleFeedMessage(republished *nats.Msg) error {
	m := read.DecodeDirect(republished)
	if m.Seq > 0 && m.Seq <= d.cursor && m.Time.UnixNano() > d.newestSeen {
		return errRestart // NATS has lost events and is reusing their sequences.
	}
	if d.dropped.Swap(false) || m.Seq == 0 { // Seq is 0 if the headers are malformed.
		d.behind = true
	}
	// The server names the previous event of the same kind, which settles the matter if the group wants only one kind.
	followsInKind := m.Before <= d.cursor && d.lastSeen <= d.cursor && !strings.ContainsAny(d.filter, "*>")
	follows := m.Seq == d.cursor+1 || followsInKind
	if follows && m.Seq > d.cursor && !d.behind && d.wantsMore() {
		d.addEvent(m)
	}
	d.lastSeen = max(d.lastSeen, m.Seq)
	return nil
}

// wantsMore reports whether the dispatcher should read on.
func (d *dispatcher) wantsMore() bool {
	return !d.caughtUp || slices.ContainsFunc(d.subs, (*subscription).wantsMore)
}

// addEvent advances the cursor to an event and queues it for the subscriptions that want it. It reports whether any did.
func (d *dispatcher) addEvent(m read.Message) (queued bool) {
	d.cursor, d.newestSeen, d.dirty = max(d.cursor, m.Seq), max(d.newestSeen, m.Time.UnixNano()), true
	var kind, key string
	if d.foreign != nil {
		key, _ = d.foreign.keyOf(m) // The worker dead-letters a message for which the function panics.
	} else {
		_, kind = d.stored.Names.ParseSubject(m.Subject)
		key = m.Header.Get(wire.HeaderKey)
	}
	hash := groupstate.HashKey(key)
	for _, s := range d.subs {
		if !d.wants(s, kind, &m) || !d.add(s, &m, hash) {
			continue
		}
		queued = true
		if s.missing > 0 && m.Seq <= s.start.At && s.start.MarkOf(groupstate.MarkName(hash, m.Seq)).From <= d.goneAtStart {
			s.missing--
		}
	}
	return queued
}

// wants reports whether an event of a kind is meant for a subscription.
func (d *dispatcher) wants(s *subscription, kind string, m *read.Message) bool {
	if d.foreign != nil { // The consumer has applied the pattern.
		return !s.start.IgnoresForeign(m)
	}
	return groupstate.Matches(s.start.Pattern, kind) && !s.start.Ignores(s.kind, m)
}

// startRead reads the next page in the background if there is reason to. It returns when a failed read is retried.
func (d *dispatcher) startRead(now time.Time) (retry time.Time) {
	isAtEnd := d.foreign == nil && d.cursor >= d.lastSeen && !d.behind && d.caughtUp
	switch {
	case len(d.subs) == 0, d.readInFlight, isAtEnd:
		return retry
	case !d.wantsMore():
		d.behind = true
		return retry
	case now.Before(d.retryReadAt):
		return d.retryReadAt
	}
	d.readInFlight = true
	from, behind, settled, seen := d.cursor+1, d.behind, d.settledLast, d.lastSeen
	d.runAsync(func() func() error {
		p, err := d.readPage(d.ctx, from)
		var b groupstate.Bounds
		isBacklog := behind || p.more
		hasGap := len(p.events) == 0 || p.events[0].Seq > from
		if err == nil && isBacklog && hasGap {
			b, err = d.stored.Bounds(d.ctx, d.reader) // The gap before the page may be a loss.
		}
		return func() error {
			d.readInFlight = false
			if err != nil && (d.foreign != nil || natsio.IsPermanent(err)) {
				return err // A consumer does not deliver the page again until it is reset.
			} else if err != nil {
				d.retryReadAt, d.behind = time.Now().Add(retryDelay), true
				return nil
			}
			d.handlePage(p, b)
			if p.end && d.cursor < settled {
				d.cursor, d.dirty = settled, true // The events in between are of other kinds.
			}
			if p.end && d.lastSeen == seen {
				d.lastSeen = d.cursor
			}
			return nil
		}
	})
	return retry
}

// readPage returns the next events from a sequence on. It runs in the background.
func (d *dispatcher) readPage(ctx context.Context, from uint64) (p page, err error) {
	if d.foreign != nil {
		return d.foreign.readPage(ctx)
	}
	nc, stream := d.Store.NC, d.stored.StreamOf(d.reader)
	q := read.Query{Seq: from, NextBySubj: d.stored.Names.Subject(wire.EventLog, d.filter), Batch: pageSize, MaxBytes: pageBytes}
	if p.events, err = read.Page(ctx, nc, stream, q); len(p.events) == 0 {
		return page{end: err == nil}, err
	}
	p.more = p.events[len(p.events)-1].Pending() > 0
	return p, nil
}

// handlePage adds the events of a page. b is zero, or the bounds of the stream just after the read.
func (d *dispatcher) handlePage(p page, b groupstate.Bounds) {
	if len(p.events) > 0 {
		b.Gone = min(b.Gone, p.events[0].Seq-1)
	}
	if b.Gone > d.cursor && (len(p.events) > 0 || p.end) {
		for _, s := range d.subs {
			d.recordLoss(s, b.RemovedAfter(max(d.cursor, s.start.At)))
			d.extendHorizon(s, b.Gone)
		}
		d.cursor, d.dirty = b.Gone, true
	}
	for i, m := range p.events {
		if d.foreign != nil {
			d.addDelivery(m, p.replies[i])
		} else if m.Seq > d.cursor {
			d.addEvent(m)
		}
	}
	if len(p.events) > 0 || p.end {
		d.behind = p.more
	}
	if !d.caughtUp && d.cursor < d.lastStarted && d.foreign != nil && d.foreign.isBlocked() {
		// The takeover cannot read as far as the predecessor got, so the messages after the cursor are repeated.
		s := d.subs[0]
		s.start.Rewind(d.cursor + 1)
		s.horizon, d.lastStarted = min(s.horizon, d.cursor), d.cursor
	}
	if !d.caughtUp && (p.end || d.cursor >= d.lastStarted) {
		d.finishTakeover()
	}
}

// startPoll checks the stream and the checkpoint in the background if that is due. It returns when it is due next.
func (d *dispatcher) startPoll(now time.Time) (due time.Time) {
	if d.pollInFlight {
		return due
	} else if now.Before(d.nextPoll) {
		return d.nextPoll
	}
	d.pollInFlight = true
	idle := len(d.subs) == 0
	d.runAsync(func() func() error {
		c, err := d.stored.Load(d.ctx, d.reader)
		var b groupstate.Bounds
		if err == nil && !idle {
			b, err = d.stored.Bounds(d.ctx, d.reader)
		}
		return func() error {
			d.pollInFlight, d.nextPoll = false, time.Now().Add(pollInterval)
			switch {
			case d.Store.NC.Stats().Reconnects != d.reconnects, errors.Is(err, jetstream.ErrStreamNotFound):
				return errRestart // NATS may have lost data.
			case err != nil:
				d.behind = true
			case d.writing == nil && c.Revision > d.saved.Revision, c.Revision == 0 && d.claimed > 0:
				return errRestart
			case !idle:
				return d.handleBounds(b)
			}
			return nil
		}
	})
	return due
}

// handleBounds drops the events that retention has removed, and warns of subscriptions that are falling behind.
func (d *dispatcher) handleBounds(b groupstate.Bounds) error {
	if b.Last < d.bounds.Last || b.Origin != d.bounds.Origin {
		return errRestart
	}
	d.settledLast, d.bounds, d.lastSeen = d.bounds.Last, b, max(d.lastSeen, b.Last)
	for s, n := range d.dropRemoved(b.Gone) {
		d.recordLoss(s, n)
	}
	if d.foreign != nil {
		d.foreign.forgetRemoved(b.Gone)
	}
	for s, e := range d.oldest() {
		r := b.RetentionOf(e.seq, time.Unix(0, e.stored))
		if r.Used >= stats.RiskThreshold && d.mayLog("risk", s.kind) {
			d.Store.Log.Warn("a consumer group is far behind, and will stop publishers or lose events to retention: "+
				"fix or scale its handlers, or raise the limits of the stream",
				"kind", s.kind, "stream", d.stored.StreamOf(d.reader), "age", d.clock.Since(time.Unix(0, e.stored)),
				"headroom_bytes", r.Headroom, risk.Attr())
		}
	}
	d.warnOfStalls()
	if d.foreign == nil {
		d.renewHold()
		d.startFreeingSpace(b)
	}
	return nil
}

func (d *dispatcher) warnOfStalls() {
	for _, s := range d.subs {
		if s.retrying >= maxRetrying && d.mayLog("backoff", s.kind) {
			d.Store.Log.Warn("a subscription starts no new events because too many are in backoff or snoozed: "+
				"fix its handler, or send a delayed message for a long wait", "kind", s.kind, "events", s.retrying)
		}
	}
}

// recordLoss counts and logs events that retention removed before a subscription had handled them.
func (d *dispatcher) recordLoss(s *subscription, n int) {
	if n <= 0 {
		return
	}
	s.lost, s.lostAt, d.dirty = s.lost+n, d.clock.Now().UnixMilli(), true
	if n > 1 || d.mayLog("loss", s.kind) {
		d.Store.Log.Error("events were removed before a consumer group handled them: raise the limits of the stream",
			"kind", s.kind, "stream", d.stored.StreamOf(d.reader), "events", n, "total", s.lost, risk.Attr())
	}
}

func (d *dispatcher) warnOfUnsavedProgress(err error) {
	if !d.Store.NC.IsClosed() && d.mayLog("save", string(d.reader)) {
		d.Store.Log.Warn("cannot store the progress of a consumer group; a restart would repeat events",
			"group", d.reader, "err", err, markRisk(err))
	}
}
