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

// add keeps the first report of a leader for its whole term, so that a busy group does not raise the floor forever.
func (rs reports) add(r server.RaftzGroup) {
	if first := rs[r.ID]; !isLeader(first) || first.PTerm != r.PTerm {
		rs[r.ID] = r
	}
}

// floor is the position that a candidate must have reached.
type floor struct {
	position
	hasLeader bool
	missing   []string // the IDs of the servers whose reports can still raise it
}

// findFloor ignores the servers that an operator has removed from the cluster.
func (rs reports) findFloor(isRemoved func(id string) bool) floor {
	var best server.RaftzGroup
	for _, id := range slices.Sorted(maps.Keys(rs)) {
		if !isRemoved(id) && outranks(rs[id], best) {
			best = rs[id]
		}
	}
	f := floor{position: endOf(best), hasLeader: isLeader(best)}
	for id := range best.Peers {
		if _, hasReported := rs[id]; !f.hasLeader && !hasReported && !isRemoved(id) {
			f.missing = append(f.missing, id)
		}
	}
	return f
}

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

// isReachedBy also waits until the replica has applied its log, because a snapshot arrives before the messages in it.
func (f floor) isReachedBy(own server.RaftzGroup) bool {
	return f.admits(endOf(own)) && own.Applied >= min(f.index, own.Committed)
}
