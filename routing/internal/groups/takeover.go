package groups

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/pubsub/groupstate"
	"github.com/catga/catga-go/internal/risk"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/routing/internal/dispatch"
	"github.com/catga/catga-go/routing/internal/request"
)

// cautiousPeriod is how long after the crash of a dispatcher's node its successor checkpoints local events before it
// starts them. A poison event ran shortly after the last checkpoint, so it is among the first to run again.
const cautiousPeriod = 2 * time.Second

// recovering is what a new dispatcher needs until it has caught up with its predecessor.
type recovering struct {
	reports       map[request.Node]report
	handovers     handovers
	lastStarted   uint64 // the last event that may have started before the takeover
	goneAtStart   uint64 // bounds.Gone at the takeover
	lastAtStart   uint64 // bounds.Last at the takeover
	afterCrash    bool
	caughtUp      bool
	cautiousUntil time.Time
	stopped       bool // the term is over, so nothing new may start
}

// takeOver fences off the previous dispatcher, recovers its state and claims the reader.
func (d *dispatcher) takeOver() error {
	if err := d.collectReports(); err != nil {
		return err
	}
	c, err := d.stored.Load(d.ctx, d.reader)
	if err != nil {
		return err
	}
	if d.bounds, err = d.stored.Bounds(d.ctx, d.reader); err != nil {
		return err
	}
	if c.Revision == 0 {
		d.recreatePositions(c)
	}
	d.applyReports(c)
	if self, ok := d.view.Member(d.Store.Node); ok {
		d.token = self.Token
	}
	d.fence = max(d.fence, c.Fence, uint64(d.clock.Now().UnixMicro()))
	c.Term, c.Node, c.Fence = d.term.Fence(), d.token, d.fence+reservedFences

	d.cursor = d.bounds.Last
	d.newestSeen = d.bounds.Newest
	d.goneAtStart = d.bounds.Gone
	d.lastAtStart = d.bounds.Last
	d.behind = true
	for _, kind := range slices.Sorted(maps.Keys(c.Positions)) {
		p := c.Positions[kind]
		if p.Active = len(d.view.Handlers(kind)) > 0; p.Active {
			p.HoldsUntil = d.holdsUntil()
			if err := d.activate(kind, p); err != nil {
				return err
			}
		}
	}
	if err := d.openSource(); err != nil {
		return err
	}
	// The claim makes the predecessor's writes fail. If the stream is full, they fail anyway.
	switch revision, err := d.stored.Save(d.ctx, d.reader, c); {
	case err == nil:
		c.Revision = revision
	case natsio.IsFull(err), errors.Is(err, nats.ErrMaxPayload):
		d.warnOfUnsavedProgress(err)
	default:
		return err
	}
	d.saved, d.claimed, d.nextPoll = c, c.Revision, time.Now().Add(pollInterval)
	return nil
}

// collectReports asks every node of the group for its report.
func (d *dispatcher) collectReports() error {
	d.reports = map[request.Node]report{}
	q := request.Request{Kind: statusKind, Data: encodeJSON(query{Reader: d.reader, Term: d.term.Fence()})}
	return dispatch.CollectReports(d.ctx, d.Caller, q, d.refreshWorkerNodes, func(from request.Node, reply []byte) error {
		d.reports[from] = decodeJSON[report](reply)
		if d.reports[from].Superseded {
			return dispatch.ErrSuperseded
		}
		return nil
	})
}

// refreshWorkerNodes adopts the latest view, and returns its members that have a subscription of this reader. That
// includes a node without subscriptions whose ordinary kind looks like one.
func (d *dispatcher) refreshWorkerNodes() (nodes []request.Node) {
	d.view = d.View()
	for m := range d.view.Running() {
		if slices.ContainsFunc(m.Kinds, d.ownsKind) {
			nodes = append(nodes, request.Node{ID: m.ID, Token: m.Token})
		}
	}
	return nodes
}

// ownsKind reports whether kind is that of a subscription of this reader.
func (d *dispatcher) ownsKind(kind string) bool {
	_, reader, ok := wire.ParseSubscriptionKind(kind)
	return ok && reader == d.reader
}

// recreatePositions starts the subscriptions of all workers at the beginning, because NATS has lost the checkpoint.
func (d *dispatcher) recreatePositions(c *groupstate.Checkpoint) {
	for _, r := range d.reports {
		for kind, pattern := range r.Patterns {
			c.Positions[kind] = groupstate.NewPosition(pattern, d.bounds.Gone, d.bounds)
		}
	}
	d.Store.Log.Warn("the position of a consumer group is lost; it resumes at the oldest retained event",
		"group", d.reader, risk.Attr())
}

// applyReports adds to the checkpoint what has happened since it was stored.
func (d *dispatcher) applyReports(c *groupstate.Checkpoint) {
	var runs []groupstate.Run
	d.afterCrash = c.Node != ""
	for n, r := range d.reports {
		runs, d.fence = slices.Concat(runs, r.Finished, r.Running), max(d.fence, r.Fence)
		d.afterCrash = d.afterCrash && n.Token != c.Node
	}
	for _, p := range c.Positions {
		for name, m := range p.Marks {
			if m.Local && d.afterCrash {
				m.Crashes++
			}
			m.Local = false
			p.Marks[name] = m
		}
	}
	applyRuns(c, runs)
	groupstate.ShortenFailures(c.Positions, d.maxPayload/finalShare)
}

// applyRuns adds runs to a checkpoint and reports whether that changed it. It sorts runs.
func applyRuns(c *groupstate.Checkpoint, runs []groupstate.Run) (changed bool) {
	slices.SortStableFunc(runs, func(a, b groupstate.Run) int {
		return cmp.Or(cmp.Compare(a.Seq, b.Seq), cmp.Compare(a.Kind, b.Kind), a.Compare(b.Attempts))
	})
	for _, r := range runs {
		changed = c.Apply(r) || changed
	}
	return changed
}

// activate adds a subscription to the dispatcher.
func (d *dispatcher) activate(kind string, p *groupstate.Position) error {
	if err := d.undoRollback(p); err != nil {
		return err
	}
	first, last := p.Span()
	d.cursor, d.lastStarted = min(d.cursor, first-1), max(d.lastStarted, min(last, d.bounds.Last))
	s := &subscription{kind: kind, start: p, horizon: p.At, newest: p.Newest, isHealthy: p.Healthy, lost: p.Lost, lostAt: p.LostAt}
	for _, m := range p.Marks {
		if m.From <= d.bounds.Gone && d.bounds.Evicts {
			s.missing += m.Count
		}
	}
	s.bucket.FullAt = d.clock.ToLocal(time.UnixMilli(p.FullAt))
	s.setWorkers(d.view, kind)
	for n, r := range d.reports {
		s.recordOffer(s.worker(n), r.Offers[kind])
		for _, run := range r.Running { // The event just after At needs no mark, so the span omits it.
			if run.Kind == kind && run.Seq == p.At+1 {
				d.lastStarted = max(d.lastStarted, min(run.Seq, d.bounds.Last))
			}
		}
	}
	d.subs = append(d.subs, s)
	return nil
}

// undoRollback moves a position back if it is ahead of the stream, because NATS has lost events or was restored from a
// backup. New events would otherwise count as done.
func (d *dispatcher) undoRollback(p *groupstate.Position) error {
	if p.At < d.bounds.Origin {
		d.Store.Log.Warn("the stream of events was created anew; a consumer group misses those that it had not read",
			"group", d.reader, "pattern", p.Pattern, risk.Attr())
	}
	p.Rewind(d.bounds.Last + 1)
	p.Reopened = min(p.Reopened, d.bounds.Last)
	if _, foreign := d.reader.Split(); foreign != "" || d.bounds.Newest <= p.Newest {
		return nil // A consumer delivers new messages regardless of the position.
	}
	m, ok, err := read.Get(d.ctx, d.Store.NC, d.stored.StreamOf(d.reader), read.Query{
		StartTime: new(time.Unix(0, p.Newest+1).UTC()), NextBySubj: d.stored.Names.Subject(wire.EventLog, p.Pattern),
	})
	if ok && m.Time.UnixNano() > p.Newest {
		p.Rewind(m.Seq)
		p.Reopened = min(p.Reopened, m.Seq-1)
	}
	return err
}

// openSource prepares for reading the events of the active subscriptions.
func (d *dispatcher) openSource() (err error) {
	if len(d.subs) == 0 {
		return nil
	}
	if _, foreign := d.reader.Split(); foreign == "" {
		err = d.openFeed()
	} else {
		d.cursor = 0 // The consumer decides where to start.
		err = d.openForeign(d.subscriptions[d.subs[0].kind], d.subs[0].start)
	}
	for _, s := range d.subs {
		s.start.Rewound = false
	}
	return err
}

// acceptHandover takes the results of a leaving worker.
func (d *dispatcher) acceptHandover(runs []groupstate.Run) {
	for _, r := range runs {
		if !d.handovers.accept(r, d.saved, d.caughtUp) {
			continue
		}
		d.dirty = true
		if d.saved.Positions[r.Kind].Active {
			d.lastStarted = max(d.lastStarted, min(r.Seq, d.lastAtStart))
		}
	}
}

// finishTakeover begins normal operation, once all events that the predecessor may have started have been read.
func (d *dispatcher) finishTakeover() {
	d.caughtUp, d.dirty, d.cursor = true, true, max(d.cursor, d.lastStarted)
	if d.afterCrash {
		d.cautiousUntil = time.Now().Add(cautiousPeriod)
	}
	for _, s := range d.subs {
		d.recordLoss(s, s.missing)
		s.missing = 0
	}
	handedOver := d.dequeueHandovers()
	for n, r := range d.reports {
		for _, run := range r.Running {
			if !handedOver[run.Fence] {
				d.awaitRun(n, run)
			}
		}
	}
	d.reports = nil
	d.rescheduleAll()
}

// dequeueHandovers applies the results that were handed over during the takeover to the queues, and returns their fencing
// tokens. No key may be running, and the caller must rebuild the heaps.
func (d *dispatcher) dequeueHandovers() (fences map[uint64]bool) {
	fences = map[uint64]bool{}
	for _, s := range d.subs {
		for _, r := range d.handovers.take(s.kind) {
			d.dequeueResult(s, r)
			fences[r.Fence] = true
		}
	}
	return fences
}

// dequeueResult is [groupstate.Checkpoint.Apply] for the queues of a subscription.
func (d *dispatcher) dequeueResult(s *subscription, r groupstate.Run) {
	d.extendHorizon(s, min(r.Seq, d.cursor))
	k := d.keyFor(s, r.Key, r.Seq)
	i := slices.IndexFunc(k.lines, func(l *line) bool { return l.sub == s })
	if i < 0 {
		return
	}

	l := k.lines[i]
	n := countUpTo(l.entries, r.Seq)
	if n == 0 || l.entries[n-1].stored > r.Time { // NATS may have lost the event and reused its sequence.
		return
	}

	isRetried := !r.Done && l.entries[n-1].seq == r.Seq
	if isRetried {
		n--
	}
	for _, e := range l.entries[:n] {
		d.acknowledge(e.seq)
	}
	if n > 0 {
		d.removeEntries(k, l, 0, n)
	}
	if isRetried && r.Compare(l.Attempts) > 0 {
		l.Attempts = r.Attempts
	}
}

// awaitRun blocks the key of an event that a predecessor has started until its handler returns. The result does not
// count after a rewind or a skip.
func (d *dispatcher) awaitRun(n request.Node, run groupstate.Run) {
	var s *subscription
	if i := slices.IndexFunc(d.subs, func(s *subscription) bool { return s.kind == run.Kind }); i >= 0 {
		s = d.subs[i]
		d.extendHorizon(s, min(run.Seq, d.cursor))
	}
	k := d.keyFor(s, run.Key, run.Seq)
	if k.running { // The node was declared dead in between, so the key has moved on.
		return
	}
	k.running = true
	l := k.head()
	if l == nil || l.sub != s || l.entries[0].seq != run.Seq {
		d.awaitOvertakenRun(n, run, s, k)
		return
	}
	l.RetryAt = 0
	a := d.beginAttempt(k, s.worker(n), run.Fence)
	d.awaitResult(n, run.Fence, s.start.ID, func(r result) error { return d.recordResult(a, r) })
}

// awaitOvertakenRun is awaitRun for an event that is not the head of its key. Apart from a rewind or a skip, that happens
// when a subscription that has just become active has an older event of the key. s is nil if its own is inactive.
func (d *dispatcher) awaitOvertakenRun(n request.Node, run groupstate.Run, s *subscription, k *key) {
	position, skipped := "", 0
	if s != nil {
		if run.Seq < s.start.MarkOf(k.name).From {
			skipped = 1
		}
		s.skipped += skipped
		if s.running++; strings.TrimPrefix(run.Position, overtakenPrefix) == s.start.ID {
			position = overtakenPrefix + s.start.ID
		}
	}
	d.awaitResult(n, run.Fence, position, func(r result) error {
		defer d.schedule(k)
		if s == nil {
			return nil
		}
		s.running--
		s.skipped -= skipped
		i := slices.IndexFunc(k.lines, func(l *line) bool { return l.sub == s && l.entries[0].seq == run.Seq })
		if i < 0 || position == "" {
			return nil
		}

		switch r.Is {
		case statusDone:
			d.acknowledge(run.Seq)
			d.removeEntries(k, k.lines[i], 0, 1)
		case statusFailed:
			k.lines[i].Attempts = r.attemptsAfter(run, d.clock.Now())
		}
		d.dirty = true
		return nil
	})
}
