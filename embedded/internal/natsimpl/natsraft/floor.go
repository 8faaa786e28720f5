package natsraft

import (
	"cmp"
	"maps"
	"slices"

	"github.com/nats-io/nats-server/v2/server"
)

// This file derives the floor of a group from the reports of its replicas. It has no clock and does no I/O.

// position is the last entry of a Raft log. The zero value stands for an empty log.
type position struct{ term, index uint64 }

func endOf(r server.RaftzGroup) position { return position{r.PTerm, r.PIndex} }

func (p position) reaches(other position) bool {
	return cmp.Or(cmp.Compare(p.term, other.term), cmp.Compare(p.index, other.index)) >= 0
}

func isLeader(r server.RaftzGroup) bool { return r.Leader != "" && r.Leader == r.ID }

// reports holds the state of each replica of a group by its Raft ID. A report stays valid if its server fails, because it
// was made after the guarded server had lost its log.
type reports map[string]server.RaftzGroup

// add keeps the first position of a leader for its whole term, and the lowest term of each server. Otherwise, a busy group or
// a server that campaigns in vain would raise the floor forever.
func (rs reports) add(r server.RaftzGroup) {
	earlier, exists := rs[r.ID]
	if exists {
		r.Term = min(r.Term, earlier.Term)
	}
	if isLeader(earlier) && earlier.PTerm == r.PTerm {
		r.Leader = earlier.Leader
		r.PIndex = earlier.PIndex
	}
	rs[r.ID] = r
}

// floor is the position that a candidate must have reached, and the term that a leader must have.
type floor struct {
	position
	// minTerm is the highest term of any report. If isTermKnown, the lost log has helped to elect no leader in a later one.
	minTerm     uint64
	isTermKnown bool
	hasLeader   bool     // The position is that of a leader which is known not to have been deposed.
	missing     []string // the IDs of the servers whose reports can still raise the floor
}

// findFloor ignores the servers that an operator has removed from the cluster.
func (rs reports) findFloor(isRemoved func(id string) bool) floor {
	var f floor
	var best server.RaftzGroup
	witnesses := 0
	for _, id := range slices.Sorted(maps.Keys(rs)) {
		if isRemoved(id) {
			continue
		}

		r := rs[id]
		if outranks(r, best) {
			best = r
		}
		if r.PIndex > 0 { // An empty log may have been lost too, together with its term.
			witnesses++
		}
		f.minTerm = max(f.minTerm, r.Term, r.PTerm)
	}
	f.position = endOf(best)

	var silent []string
	for id := range best.Peers {
		if _, hasReported := rs[id]; !hasReported && !isRemoved(id) {
			silent = append(silent, id)
		}
	}

	// Before its first election, the group of the metadata has a size, but does not know its peers.
	knowsPeers := isLeader(best) || len(rs) >= max(best.Size, 1)
	haveAllReported := knowsPeers && len(silent) == 0
	f.isTermKnown = haveAllReported || witnesses >= countRequiredWitnesses(best) || isElectedAfterLoss(best)
	f.hasLeader = isLeader(best) && f.admitsLeader(best.PTerm)
	if !f.hasLeader {
		f.missing = silent
	}
	return f
}

// countRequiredWitnesses returns how many replicas include a member of every majority. If an operator has forced a smaller
// quorum, the other replicas have been given up.
func countRequiredWitnesses(r server.RaftzGroup) int {
	return max(min(r.Size-r.Size/2, r.QuorumNeeded), 1)
}

// isElectedAfterLoss reports whether a leader began its campaign after its first report, and thus after the log was lost. It
// then has the votes of a majority that remembers its terms, or of a quorum that an operator has forced. Nothing else in the
// reports reveals a forced quorum that has kept its size.
func isElectedAfterLoss(r server.RaftzGroup) bool { return isLeader(r) && r.PTerm > r.Term }

// outranks prefers a leader to the followers in its term, whose reports can be more recent.
func outranks(a, b server.RaftzGroup) bool {
	if a.PTerm == b.PTerm && isLeader(a) != isLeader(b) {
		return isLeader(a)
	}
	return endOf(a).reaches(endOf(b))
}

func (f floor) admits(candidate position) bool {
	return len(f.missing) == 0 && candidate.reaches(f.position)
}

func (f floor) admitsLeader(term uint64) bool {
	return f.isTermKnown && term >= f.minTerm
}

// isReachedBy also waits until the replica has applied its log, because a snapshot arrives before the messages in it.
func (f floor) isReachedBy(own server.RaftzGroup) bool {
	return f.admits(endOf(own)) && own.Applied >= min(f.index, own.Committed)
}
