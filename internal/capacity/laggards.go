package capacity

import (
	"maps"
	"slices"
)

// This file finds the replicas that can keep a stream from electing a leader. It has no clock and does no I/O.

// These are the cause of a blocked election, and its repair.
const (
	BlockedElectionCause = "A replica that was catching up when its leader failed can block the election."
	BlockedElectionFix   = "# Start the former leader if it has its disk. Otherwise restart the embedded server that is behind, which then\n" +
		"# copies its messages from another replica. Empty no directory. See docs/backups.md#a-stream-has-no-leader."
)

// elections holds what the servers say about their own replicas, by stream.
type elections map[string]*election

type election struct {
	lastSeqs  map[string]uint64 // by server
	voters    int
	hasLeader bool
}

func (all elections) add(reply replicasReply) {
	for _, s := range reply.Data.Streams {
		if s.Cluster == nil {
			continue
		}
		if all[s.Name] == nil {
			all[s.Name] = &election{lastSeqs: map[string]uint64{}}
		}

		e := all[s.Name]
		e.lastSeqs[reply.Server.Name] = s.State.LastSeq
		e.voters = max(e.voters, len(s.Cluster.Replicas)) // Without a leader, it lists all of them.
		e.hasLeader = e.hasLeader || s.Cluster.Leader != ""
	}
}

// listLaggards returns the sorted names of the servers whose copies are behind, if a stream has a quorum but no leader.
func (all elections) listLaggards(stream string) []string {
	e := all[stream]
	if e == nil || e.hasLeader || len(e.lastSeqs) <= e.voters/2 {
		return nil
	}

	last := slices.Max(slices.Collect(maps.Values(e.lastSeqs)))
	return slices.DeleteFunc(slices.Sorted(maps.Keys(e.lastSeqs)), func(server string) bool { return e.lastSeqs[server] == last })
}

// DescribeLaggards returns a sentence about a stream that has no leader.
func DescribeLaggards(stream string, servers []string) string {
	return stream + " has no leader, and its copy is behind on " + joinNames(servers) + "."
}
