package capacity

import (
	"maps"
	"slices"
)

// This file compares what the servers say about their own replicas. It has no clock and does no I/O.

// Divergence is a replica that has other messages than its peers, although it has applied the same writes.
type Divergence struct {
	Server, Stream string // The stream has its name on the server.
	Surplus        int64  // how many more messages it has; negative if it lacks some
}

// replicaState is what a server reports about one of its replicas.
type replicaState struct {
	Messages int64  `json:"messages"`
	LastSeq  uint64 `json:"last_seq"`
}

// replicaStates holds the replicas of each stream, by server.
type replicaStates map[string]map[string]replicaState

// compare returns how many more messages a replica has than most of those at the same sequence number. In a tie, the
// larger count is right, because damage loses messages. It returns false if no other replica is at that number.
func (all replicaStates) compare(stream, server string) (surplus int64, ok bool) {
	own, ok := all[stream][server]
	votes := map[int64]int{}
	voters := 0
	for _, r := range all[stream] {
		if r.LastSeq == own.LastSeq {
			votes[r.Messages]++
			voters++
		}
	}
	var usual int64
	for _, count := range slices.Sorted(maps.Keys(votes)) {
		if votes[count] >= votes[usual] {
			usual = count
		}
	}
	return own.Messages - usual, ok && voters > 1
}

// listDivergent returns the replicas that differ at this moment, sorted by stream and server.
func (all replicaStates) listDivergent() (found []Divergence) {
	for _, stream := range slices.Sorted(maps.Keys(all)) {
		for _, server := range slices.Sorted(maps.Keys(all[stream])) {
			if surplus, ok := all.compare(stream, server); ok && surplus != 0 {
				found = append(found, Divergence{server, stream, surplus})
			}
		}
	}
	return found
}

// refutes reports whether a replica no longer differs in the same direction.
func (all replicaStates) refutes(d Divergence) bool {
	surplus, ok := all.compare(d.Stream, d.Server)
	if _, exists := all[d.Stream][d.Server]; !exists {
		return true
	}
	hasChanged := surplus == 0 || (surplus < 0) != (d.Surplus < 0)
	return ok && hasChanged
}

func (d Divergence) isSameReplica(other Divergence) bool {
	return d.Server == other.Server && d.Stream == other.Stream
}

// discount removes the replicas that lack messages from the current ones, so that metrics and alerts show them.
func (r *Replication) discount(divergent []Divergence) {
	for _, d := range divergent {
		at := slices.IndexFunc(r.Streams, func(s ReplicaSet) bool { return s.NATSName == d.Stream })
		if at >= 0 && d.Surplus < 0 {
			r.Streams[at].Current--
			r.Tolerates = min(r.Tolerates, countSpare(r.Streams[at].Current, r.Streams[at].Wanted))
		}
	}
}
