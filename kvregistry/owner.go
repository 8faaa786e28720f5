package kvregistry

import (
	"iter"
	"slices"

	"github.com/catga/catga-go/internal/policy/offer"
	"github.com/catga/catga-go/internal/policy/rendezvous"
)

// This file has no clock and does no I/O.

// Owner returns the member that owns key, or false if there is no candidate. The candidates are the [Online] members
// that take part in the cluster.Spread called group or handle the kind called group, or all Online members if group is empty.
// An Unready member is chosen only if no candidate is ready. Equal keys of different groups with the same candidates
// have the same owner. Give the keys a prefix to place them independently.
//
// The keys of a Spread move only when their tasks do. If a member stops responding, that happens when it is declared
// dead. If its Config.Ready fails, that happens only if another member stays ready. Owner ignores Tasks.Assign.
//
// Owner uses rendezvous hashing, a form of consistent hashing: equal views give equal owners in every release, and a
// member that comes or goes moves only its own keys. It does no I/O and allocates nothing, so it works while NATS is
// down. Its cost is proportional to the number of members.
//
// Views differ briefly after a membership change, so two nodes can disagree. Use Owner for routing, with cluster.To or
// Member.Endpoint, and Spread for mutual exclusion. It is unrelated to the ordered messages of cluster.Key.
func (v View) Owner(group, key string) (Member, bool) {
	if first := v.findNextOwner(group, rendezvous.HashKey(key), preference{rank: topRank}); first.rank != notCandidate {
		return v.Members[first.index], true
	}
	return Member{}, false
}

// Owners yields all candidates of [View.Owner], best first. Each would own the key if those before it were gone, so the first
// is the owner, and unready members come last.
//
// Take the first n as the replicas of a key, the first with a label as its owner within a role, or the first of each zone to
// spread it over zones. In each case, a member that comes or goes moves only its own keys. Each step costs as much as Owner.
func (v View) Owners(group, key string) iter.Seq[Member] {
	return func(yield func(Member) bool) {
		hash := rendezvous.HashKey(key)
		for p := (preference{rank: topRank}); ; {
			if p = v.findNextOwner(group, hash, p); p.rank == notCandidate || !yield(v.Members[p.index]) {
				return
			}
		}
	}
}

// preference is the position of a member in the order of Owners.
type preference struct {
	rank   candidateRank
	weight uint64
	index  int // in View.Members
}

func (p preference) precedes(q preference) bool {
	switch {
	case p.rank != q.rank:
		return p.rank > q.rank
	case p.weight != q.weight:
		return p.weight > q.weight
	}
	return p.index < q.index
}

// findNextOwner returns the best candidate after the given one, or the rank notCandidate.
func (v View) findNextOwner(group string, hash rendezvous.Key, after preference) (next preference) {
	for i := range v.Members {
		rank := rankCandidate(&v.Members[i], group)
		if rank == notCandidate || rank < next.rank {
			continue
		}
		if p := (preference{rank, hash.Weight(v.Members[i].ID), i}); after.precedes(p) && p.precedes(next) {
			next = p
		}
	}
	return next
}

// candidateRank is an offer.Rank in which the participants of a spread outrank all others, so that all tasks run even if
// another service handles a kind with the same name.
type candidateRank int

const (
	notCandidate     = candidateRank(offer.Never)
	participantBonus = candidateRank(offer.Preferred)
	topRank          = 2*participantBonus + 1 // above that of any member
)

func rankCandidate(m *Member, group string) candidateRank {
	work := offer.Key
	switch {
	case group == "":
	case slices.Contains(m.Spreads, group):
		work = offer.Task
	case !m.Handles(group):
		return notCandidate
	}
	var condition offer.Condition
	if m.State != Online {
		condition.Stage = offer.Stopping // All of this work ends with the first stage.
	}
	if m.Unready {
		condition.IsUnready = m.FailsCheck || !m.IsUnresponsive // A view that a test has made has only Unready.
		condition.IsUnresponsive = m.IsUnresponsive
		condition.KeepsTasks = slices.Contains(m.Kept, group)
	}

	rank := candidateRank(condition.Rank(work))
	if rank != notCandidate && work == offer.Task {
		rank += participantBonus
	}
	return rank
}

// ListSpreadOwners returns the sorted IDs of the members among which [View.Owner] divides the keys of a spread.
func (v View) ListSpreadOwners(spread string) (ids []string) {
	best := participantBonus + 1
	for i := range v.Members {
		rank := rankCandidate(&v.Members[i], spread)
		if rank > best {
			best, ids = rank, ids[:0]
		}
		if rank == best {
			ids = append(ids, v.Members[i].ID)
		}
	}
	return ids
}
