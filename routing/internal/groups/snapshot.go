package groups

import (
	"cmp"
	"slices"

	"github.com/catga/catga-go/internal/pubsub/groupstate"
)

// This file has no clock and does no I/O.

// snapshot returns the positions of the subscriptions, given that all events up to cursor have been added. If they need
// more than limit marks, the positions with the most marks stop early. A successor then repeats finished events, but
// never skips one.
func (q *queues) snapshot(cursor uint64, limit int) map[string]*groupstate.Position {
	type openLine struct {
		*line
		key *key
	}
	open := map[*subscription][]openLine{}
	for _, k := range q.keys {
		for _, l := range k.lines {
			if l.entries[0].seq <= l.sub.horizon {
				open[l.sub] = append(open[l.sub], openLine{l, k})
			}
		}
	}
	subs := slices.SortedFunc(slices.Values(q.subs), func(a, b *subscription) int { return len(open[a]) - len(open[b]) })
	all := make(map[string]*groupstate.Position, len(subs))
	for i, s := range subs {
		p := &groupstate.Position{
			ID: s.start.ID, Pattern: s.start.Pattern, Active: true, At: s.horizon, Newest: s.newest, Healthy: s.isHealthy,
			Consumer: s.start.Consumer, Lost: s.lost, LostAt: s.lostAt, Marks: map[string]groupstate.Mark{},
		}
		if s.rate.IsLimited() && !s.bucket.FullAt.IsZero() {
			p.FullAt = s.bucket.FullAt.UnixMilli()
		}
		if s.size == 0 {
			p.At = max(p.At, cursor)
		}
		lines := open[s]
		if share := limit / (len(subs) - i); len(lines) > share {
			slices.SortFunc(lines, func(a, b openLine) int { return cmp.Compare(a.entries[0].seq, b.entries[0].seq) })
			p.At, lines = lines[share].entries[0].seq-1, lines[:share]
		}
		for _, l := range lines {
			p.Marks[l.key.name] = groupstate.Mark{
				From: l.entries[0].seq, Count: countUpTo(l.entries, p.At), Attempts: l.Attempts,
				Local: l.key.local && l.key.head() == l.line,
			}
		}
		p.Inherit(s.start)
		all[s.kind], limit = p, limit-len(lines)
	}
	return all
}

// oldest returns the oldest unfinished event of each subscription that has one.
func (q *queues) oldest() map[*subscription]entry {
	all := map[*subscription]entry{}
	for _, s := range q.subs {
		if len(s.unkeyed) > 0 {
			all[s] = s.unkeyed[0]
		}
	}
	for _, k := range q.keys {
		for _, l := range k.lines {
			if e, ok := all[l.sub]; !ok || l.entries[0].seq < e.seq {
				all[l.sub] = l.entries[0]
			}
		}
	}
	return all
}
