package lease

import (
	"slices"
	"time"

	"github.com/catga/catga-go/internal/policy/offer"
	"github.com/catga/catga-go/kvregistry/internal/wire"
)

// maxReplaced bounds wire.Record.Replaced, so that a crash loop does not grow the record.
const maxReplaced = 8

// Inherit returns the incarnations that a new one must list when it replaces a record. It returns false if there are too
// many, in which case the new one has to outlast them.
func Inherit(found wire.Record, hasExited bool) (replaced []offer.Predecessor, ok bool) {
	if hasExited || found.Ended() || !found.HasLease() {
		return found.Replaced, true
	}
	p := offer.Predecessor{Incarnation: found.Incarnation, Token: found.Token, LeaseMillis: found.Grace, Kinds: found.Kinds}
	return append(slices.Clip(found.Replaced), p), len(found.Replaced) < maxReplaced
}

// Longest returns the longest lease of a record's incarnation and of those that it has replaced.
func Longest(r wire.Record) time.Duration {
	longest := r.GracePeriod()
	for _, p := range r.Replaced {
		longest = max(longest, p.Lease())
	}
	return longest
}

// Succession times the leases of the replaced incarnations of all members. The zero value is ready to use.
type Succession struct {
	members []wire.Member        // those that list such incarnations
	seen    map[string]time.Time // by token
}

// Observe takes the latest records.
func (s *Succession) Observe(members []wire.Member, now time.Time) {
	known := s.seen
	s.members, s.seen = nil, map[string]time.Time{}
	for i := range members {
		m := &members[i]
		if len(m.Replaced) > 0 {
			s.members = append(s.members, *m)
		}
		for _, p := range m.Replaced {
			s.seen[p.Token] = now
			if seen, ok := known[p.Token]; ok {
				s.seen[p.Token] = seen
			}
		}
	}
}

// ListDue returns the records that list an incarnation whose lease was over at the given time, without those incarnations.
// The caller ends them by writing such a record with a compare-and-swap.
func (s *Succession) ListDue(now time.Time) (due []wire.Member) {
	for _, m := range s.members {
		listed := len(m.Replaced)
		m.Replaced = slices.DeleteFunc(slices.Clone(m.Replaced), func(p offer.Predecessor) bool {
			return IsOver(s.seen[p.Token], now, p.Lease())
		})
		if len(m.Replaced) < listed {
			due = append(due, m)
		}
	}
	return due
}
