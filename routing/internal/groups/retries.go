package groups

import (
	"context"
	"time"

	"github.com/catga/catga-go/internal/inspect/overview"
	"github.com/catga/catga-go/internal/pubsub/groupstate"
)

// Retries returns the failed events of the subscriptions that this node dispatches, by kind.
func (g *Groups) Retries(ctx context.Context) map[string]overview.Retries {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	all := map[string]overview.Retries{}
	for _, running := range g.dispatchers.Range {
		d := running.(*dispatcher)
		var longest map[string]notableKey
		d.loop.Visit(ctx, func() { longest = d.countRetries(all, time.Now()) })
		for kind, k := range longest {
			if d.resolveKey(ctx, &k) {
				r := all[kind]
				r.Longest.ID = k.MessageID
				all[kind] = r
			}
		}
	}
	return all
}

// countRetries adds the failed and the snoozed events to all. It returns the event behind each Longest, whose ID is still missing.
func (d *dispatcher) countRetries(all map[string]overview.Retries, now time.Time) map[string]notableKey {
	longest := map[string]notableKey{}
	for _, k := range d.keys {
		l := k.head()
		if l == nil {
			continue
		}
		kind := l.sub.kind
		if l.Failures == 0 {
			if l.RetryAt > 0 && !k.running {
				all[kind] = all[kind].Plus(overview.Retries{Snoozed: 1})
			}
			continue
		}
		sum := all[kind].Plus(overview.RetriesOf(d.describeFailure(l), l.RetryAt > 0 && !k.running))
		if sum.Longest != all[kind].Longest {
			longest[kind] = notableKey{overview.Key{Kind: kind, Attempts: l.Failures}, l.entries[0], l.sub.start.ID}
		}
		all[kind] = sum
	}
	for _, s := range d.subs {
		r, hasBackoffs := all[s.kind]
		if hasBackoffs || s.running > 0 {
			r.OldestOther = d.findOldestUnstarted(s, now)
			r.Assigned, r.NewestAssigned = s.running, d.findNewestAssigned(s)
		}
		if d.caughtUp && !d.dirty && d.writing == nil {
			r.Unfinished = groupstate.Count{Revision: d.saved.Revision, Through: d.cursor, Events: s.size}
		}
		r.Skipped = s.skipped
		all[s.kind] = r
	}
	return longest
}

// findOldestUnstarted returns when the oldest event of s that is neither running, snoozed nor in a retry backoff was
// stored, or now if there is none.
func (d *dispatcher) findOldestUnstarted(s *subscription, now time.Time) time.Time {
	oldest := now.UnixNano()
	if len(s.unkeyed) > 0 {
		oldest = min(oldest, s.unkeyed[0].stored)
	}
	for _, k := range d.keys {
		for _, l := range k.lines {
			unstarted := l.entries
			if l == k.head() && (k.running || l.RetryAt > 0) {
				unstarted = unstarted[1:]
			}
			if l.sub == s && len(unstarted) > 0 {
				oldest = min(oldest, unstarted[0].stored)
			}
		}
	}
	return time.Unix(0, oldest).UTC()
}

// findNewestAssigned returns when the newest event of s that a worker has was stored, or zero if there is none.
func (d *dispatcher) findNewestAssigned(s *subscription) (newest time.Time) {
	for _, k := range d.keys {
		if l := k.head(); k.running && l != nil && l.sub == s && time.Unix(0, l.entries[0].stored).After(newest) {
			newest = time.Unix(0, l.entries[0].stored).UTC()
		}
	}
	return newest
}

// describeFailure describes the first event of l, without its ID.
func (d *dispatcher) describeFailure(l *line) overview.FailingMessage {
	m := overview.FailingMessage{Attempts: l.Failures, Since: d.tookOver.UTC()} // A checkpoint has only the number of failures.
	if f := l.failure; f != nil && f.seq == l.entries[0].seq {
		m.Since, m.LastError = f.since.UTC(), f.err
	}
	return m
}
