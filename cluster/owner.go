package cluster

import (
	"slices"

	"github.com/catga/catga-go/internal/policy/offer"
	"github.com/catga/catga-go/internal/policy/rendezvous"
)

// This file has no clock and does no I/O.

// Owner returns the member that owns key, or false if there is no candidate. The candidates are the [Online] members
// that take part in the [Spread] called group or handle the kind called group, or all Online members if group is empty.
// An Unready member is chosen only if no candidate is ready. The keys of a Spread ignore that a member is Unready because
// it does not respond: its tasks move only when it is declared dead.
//
// Owner uses rendezvous hashing, a form of consistent hashing: equal views give equal owners in every release, and a
// member that comes or goes moves only its own keys. It does no I/O and allocates nothing, so it works while NATS is
// down. Its cost is proportional to the number of members.
//
// Views differ briefly after a membership change, so two nodes can disagree. Use Owner for routing, with [To] or
// Member.Endpoint, and Spread for mutual exclusion. It is unrelated to the ordered messages of [Key].
func (v View) Owner(group, key string) (Member, bool) {
	var owner *Member
	var highest uint64
	best, hash := notCandidate, rendezvous.HashKey(key)
	for i := range v.Members {
		m := &v.Members[i]
		rank := rankCandidate(m, group)
		if rank == notCandidate || rank < best {
			continue
		}
		if weight := hash.Weight(m.ID); rank > best || weight > highest {
			owner, best, highest = m, rank, weight
		}
	}
	if owner == nil {
		return Member{}, false
	}
	return *owner, true
}

// candidateRank orders the members for Owner. Only those with the highest rank own keys.
type candidateRank int

// Participants outrank handlers, so that all tasks run even if another service handles a kind with the same name.
const (
	notCandidate candidateRank = iota
	unresponsive
	unreadyHandler
	readyHandler
	unreadyParticipant
	readyParticipant
)

func rankCandidate(m *Member, group string) candidateRank {
	var ready, unready candidateRank
	switch {
	case m.State != Online:
	case group == "", slices.Contains(m.Spreads, group):
		ready, unready = readyParticipant, unreadyParticipant
	case m.Handles(group):
		ready, unready = readyHandler, unreadyHandler
	}
	isSpread := group != "" && ready == readyParticipant
	switch {
	case !m.Unready, ready == notCandidate:
		return ready
	case !isSpread && offer.Of(m).IsUnresponsive:
		return unresponsive
	case failsReadyCheck(m):
		return unready
	}
	return ready
}

func failsReadyCheck(m *Member) bool { return offer.Of(m).FailsReadyCheck(m.Unready) }

// filterParticipants returns a view with only the Online members that take part in a spread.
func filterParticipants(v View, name string) (participants View) {
	for i := range v.Members {
		if rankCandidate(&v.Members[i], name) >= unreadyParticipant {
			participants.Members = append(participants.Members, v.Members[i])
		}
	}
	return participants
}

// haveSameOwners reports whether two results of filterParticipants assign every key alike.
func haveSameOwners(a, b View) bool {
	return slices.EqualFunc(a.Members, b.Members, func(a, b Member) bool {
		return a.ID == b.ID && failsReadyCheck(&a) == failsReadyCheck(&b)
	})
}
