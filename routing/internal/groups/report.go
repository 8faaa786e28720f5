package groups

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/catga/catga-go/internal/inspect/meter"
	"github.com/catga/catga-go/internal/inspect/overview"
	"github.com/catga/catga-go/internal/inspect/waiting"
	"github.com/catga/catga-go/internal/pubsub/groupstate"
)

// These limits keep a node's report small and quick to build.
const (
	maxReportedKeys   = 60
	maxErrorsPerReply = 16                     // so that the results of a large batch fit into one message
	reportTimeout     = 300 * time.Millisecond // well within the second that an overview waits for a node
)

// estimateBacklog returns how many events of a subscription wait behind the one with the sequence seq. It assumes that
// the subscription has the same share of the unread events as of those that have been read since seq.
func (d *dispatcher) estimateBacklog(s *subscription, seq uint64) uint64 {
	known := uint64(max(s.size-s.running-s.retrying, 0))
	if d.bounds.Last <= d.cursor || d.cursor <= seq {
		return known
	}
	share := min(float64(known)/float64(d.cursor-seq), 1)
	return known + uint64(share*float64(d.bounds.Last-d.cursor))
}

// describe returns the state of the first event of a key, which is in the line l. It lacks the event's ID.
func (d *dispatcher) describe(k *key, l *line) waiting.Message {
	failure := cmp.Or(l.failure, &waiting.Failure{Since: d.tookOver.UTC()}) // A checkpoint does not say when they began.
	m := waiting.Message{
		Kind: l.sub.kind, Stored: time.Unix(0, l.entries[0].stored).UTC(), Failure: *failure,
		Seq: l.entries[0].seq, Failures: l.Failures, Assigned: k.running,
	}
	if l.RetryAt > 0 {
		m.Due = d.clock.ToLocal(time.UnixMilli(l.RetryAt)).UTC() // See overview.ConvertTimes.
	}
	return m
}

// lookup completes a report with the key or the ID of an event, which only the stream has.
type lookup struct {
	dispatcher     *dispatcher
	kind, position string
	event          entry
	key            *overview.Key // the key that the event heads; nil if it is the Longest of its subscription
}

// Report adds the subscriptions that this node dispatches to its answer.
func (g *Groups) Report(ctx context.Context, a *overview.Answer) {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	var failures, keys []lookup
	for _, running := range g.dispatchers.Range {
		d := running.(*dispatcher)
		d.loop.Visit(ctx, func() {
			failures = append(failures, d.reportSubscriptions(a, d.clock.Now())...)
			keys = append(keys, d.selectKeys()...)
		})
	}
	for _, l := range append(failures, keys[:min(len(keys), maxReportedKeys)]...) {
		l.complete(ctx, a)
	}
}

// reportSubscriptions adds the counts and limits of the subscriptions to a, and returns the lookups for their failures.
func (d *dispatcher) reportSubscriptions(a *overview.Answer, now time.Time) (failures []lookup) {
	for _, s := range d.subs {
		t, longest := d.tally(s)
		r := overview.RetriesOf(t)
		r.Snoozed, r.Skipped = t.Delayed, s.skipped
		if t.Retrying+t.Delayed+s.running > 0 {
			r.OldestOther = cmp.Or(t.Ready.Oldest, now.UTC())
			r.Assigned, r.NewestAssigned = s.running, t.NewestAssigned
		}
		if d.caughtUp && !d.dirty && d.writing == nil {
			r.Unfinished = groupstate.Count{Revision: d.saved.Revision, Through: d.cursor, Events: s.size}
		}
		overview.AddRetries(a, s.kind, r)
		if t.Longest.Attempts > 0 && a.Retries[s.kind].Longest == t.Longest {
			failures = append(failures, lookup{d, s.kind, s.start.ID, longest, nil})
		}
		if s.isLimited() || s.held.By != "" {
			a.Flows = append(a.Flows, overview.Flow{
				Kind: s.kind, Dispatcher: a.Node, Rate: s.Rate, Per: s.Per, ClusterLimit: s.ClusterLimit, Held: s.held,
			})
		}
	}
	return failures
}

// tally counts the events of a subscription that have been read, and returns the event behind t.Longest.
func (d *dispatcher) tally(s *subscription) (t waiting.Tally, longest entry) {
	if len(s.unkeyed) > 0 {
		t.AddQueued(len(s.unkeyed), s.unkeyed[0].stored)
	}
	for _, k := range d.keys {
		i := slices.IndexFunc(k.lines, func(l *line) bool { return l.sub == s })
		if i < 0 {
			continue
		}
		queued := k.lines[i].entries
		if before := t.Longest; k.lines[i] == k.head() {
			t.Add(d.describe(k, k.lines[i]))
			if t.Longest != before {
				longest = queued[0]
			}
			queued = queued[1:]
		}
		if len(queued) > 0 {
			t.AddQueued(len(queued), queued[0].stored)
		}
	}
	return t, longest
}

// selectKeys returns the longest and the failing ordering keys, whose names are still hashes. The length of a key covers
// only the events that have been read.
func (d *dispatcher) selectKeys() (selected []lookup) {
	var all []overview.Key
	for _, k := range d.keys {
		length := 0
		for _, l := range k.lines {
			length += len(l.entries)
		}
		if length > 0 && k.owner == nil {
			all = overview.AppendKey(all, k.name, d.describe(k, k.head()), length)
		}
	}
	for _, k := range overview.SelectKeys(all) {
		l := d.keys[keyID{name: k.Key}].head()
		selected = append(selected, lookup{d, k.Kind, l.sub.start.ID, l.entries[0], &k})
	}
	slices.SortStableFunc(selected, func(a, b lookup) int { return b.key.Waiting.Messages - a.key.Waiting.Messages })
	return selected
}

// complete does nothing if the event cannot be read. It runs outside the event loop, and uses no field of the dispatcher
// that changes.
func (l lookup) complete(ctx context.Context, a *overview.Answer) {
	d := l.dispatcher
	s, ok := d.subscriptions[l.kind]
	if !ok { // Only other nodes of the group have this subscription.
		s.Group, s.Stream = d.reader.Split()
	}
	event := l.event.cached
	if event == nil {
		m, found, _ := d.findEvent(ctx, s, l.event.seq, d.isLarge(l.event))
		if !found {
			return
		}
		event = &m
	}
	foreignKey, _ := s.keyOf(*event) // An event whose key cannot be computed has none, so it is not selected.
	m := d.Store.EventEntry(*event, l.kind, l.position, s.Stream, foreignKey).ForHandler()
	if l.key == nil {
		r := a.Retries[l.kind]
		r.Longest.ID = meter.TruncateText(m.ID)
		a.Retries[l.kind] = r
		return
	}
	l.key.Key = meter.TruncateText(m.Key)
	if l.key.Attempts > 0 {
		l.key.MessageID = meter.TruncateText(m.ID)
	}
	a.Keys = append(a.Keys, *l.key)
}
