package groups

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/catga/catga-go/internal/inspect/overview"
)

// These limits keep a node's report small and quick to build.
const (
	maxReportedKeys   = 60
	maxReportedText   = 512                    // bytes of a key, an ID or an error
	maxErrorsPerReply = 16                     // so that the results of a large batch fit into one message
	reportTimeout     = 300 * time.Millisecond // well within the second that an overview waits for a node
)

// failure describes the failed attempts of an event.
type failure struct {
	seq   uint64
	since time.Time
	err   string
}

// recordFailure remembers a failed attempt of the first event of l for the overview.
func (l *line) recordFailure(r result, now time.Time) {
	if r.Snoozed {
		return
	}
	if seq := l.entries[0].seq; l.failure == nil || l.failure.seq != seq {
		l.failure = &failure{seq: seq, since: now}
	}
	l.failure.err = cmp.Or(r.Error, l.failure.err)
}

// truncateText cuts s to maxReportedText bytes of valid UTF-8.
func truncateText(s string) string {
	return strings.ToValidUTF8(s[:min(len(s), maxReportedText)], "\uFFFD")
}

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

// notableKey is a key whose name is still its hash. Only its events have the real name.
type notableKey struct {
	overview.Key
	head     entry
	position string
}

// NotableKeys returns the longest and the failing ordering keys of the subscriptions that this node dispatches. The
// length of a key covers only the events that its dispatcher has read.
func (g *Groups) NotableKeys(ctx context.Context) (all []overview.Key) {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	for _, running := range g.dispatchers.Range {
		d := running.(*dispatcher)
		var selected []notableKey
		d.loop.Visit(ctx, func() { selected = d.selectNotableKeys() })
		for _, k := range selected {
			if len(all) < maxReportedKeys && d.resolveKey(ctx, &k) {
				all = append(all, k.Key)
			}
		}
	}
	return all
}

func (d *dispatcher) selectNotableKeys() (selected []notableKey) {
	var all []overview.Key
	for _, k := range d.keys {
		l, length := k.head(), 0
		for _, each := range k.lines {
			length += len(each.entries)
		}
		if l == nil || k.owner != nil || length == 1 && l.Failures == 0 {
			continue
		}
		is := overview.Key{
			Kind: l.sub.kind, Key: k.name, Attempts: l.Failures,
			Waiting: overview.Waiting{Messages: length, Oldest: time.Unix(0, l.entries[0].stored).UTC()},
		}
		if l.Failures > 0 {
			f := d.describeFailure(l)
			is.FailingSince, is.LastError = f.Since, f.LastError
			if l.RetryAt > 0 {
				is.RetryAt = time.UnixMilli(l.RetryAt).UTC()
			}
		}
		if all = append(all, is); len(all)%1024 == 0 { // Selecting early bounds the memory and the cost of sorting.
			all = overview.SelectKeys(all)
		}
	}
	for _, is := range overview.SelectKeys(all) {
		l := d.keys[keyID{name: is.Key}].head()
		selected = append(selected, notableKey{is, l.entries[0], l.sub.start.ID})
	}
	slices.SortStableFunc(selected, func(a, b notableKey) int { return b.Waiting.Messages - a.Waiting.Messages })
	return selected
}

// resolveKey sets the name of a key and the ID of its failing event. It returns false if the event cannot be read. It
// runs outside the event loop, and uses no field of d that changes.
func (d *dispatcher) resolveKey(ctx context.Context, k *notableKey) bool {
	s, ok := d.subscriptions[k.Kind]
	if !ok { // Only other nodes of the group have this subscription.
		s.Group, s.Stream = d.reader.Split()
	}
	event := k.head.cached
	if event == nil {
		m, found, _ := d.findEvent(ctx, s, k.head.seq, d.isLarge(k.head))
		if !found {
			return false
		}
		event = &m
	}
	foreignKey, _ := s.keyOf(*event) // An event whose key cannot be computed has none, so it is not selected.
	m := d.Store.EventEntry(*event, k.Kind, k.position, s.Stream, foreignKey).ForHandler()
	if k.Key.Key = truncateText(m.Key); k.Attempts > 0 {
		k.MessageID = truncateText(m.ID)
	}
	return true
}
