package natsraft

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/embedded/internal/natsimpl"
)

// VoteGuard restricts which candidates and leaders one server supports. Pass it the server's debug messages from its start on,
// and call Report for the other servers and then Advance, until that returns true. Its methods are safe for concurrent use.
type VoteGuard struct {
	intact []string

	mu    sync.Mutex
	own   Groups
	names map[string]string // of the servers, by Raft ID
	// pending has the groups that the server has not recovered. Until hasMetadata, there can be more.
	pending     map[string]reports
	hasMetadata bool

	isForced atomic.Bool // An operator has forced the quorum, and thereby given up the missing servers.
}

// NewVoteGuard returns the guard of a server that has lost the logs of all groups except the intact ones.
func NewVoteGuard(intact []string) *VoteGuard {
	return &VoteGuard{intact: slices.Clone(intact), names: map[string]string{}, pending: map[string]reports{}}
}

// Report records the groups of another server.
func (g *VoteGuard) Report(groups Groups) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.addReports(groups)
}

func (g *VoteGuard) addReports(groups Groups) {
	for id, peer := range groups[natsimpl.MetaGroup].Peers {
		g.names[id] = cmp.Or(peer.Name, g.names[id])
	}
	for name, r := range groups {
		if g.pending[name] == nil && !g.hasMetadata {
			g.pending[name] = reports{}
		}
		if rs := g.pending[name]; rs != nil {
			rs.add(r)
		}
	}
}

// Advance releases the groups that the guarded server has recovered, and reports whether those are all.
func (g *VoteGuard) Advance(srv *server.Server) (isDone bool) {
	g.isForced.Store(g.IsRecovering(natsimpl.MetaGroup) && isQuorumForced(srv))
	// After a restart, the snapshot of the metadata counts as applied long before the recovery starts its groups.
	hasRecovered := srv.Healthz(&server.HealthzOptions{JSMetaOnly: true}).Error == ""
	// nats-server also counts the entries of a catch-up as applied before it has started their groups. The list of groups is
	// complete only if the queue of those entries has drained since, so the order of these three reads matters.
	meta := ListGroups(srv)[natsimpl.MetaGroup]
	busyQueues := srv.Ipqueuesz(&server.IpqueueszOptions{Filter: "'" + natsimpl.MetaGroup + "' committedEntry"})
	own := ListGroups(srv)
	if !hasRecovered || meta.CatchingUp || len(*busyQueues) > 0 {
		return g.release(own, 0)
	}
	return g.release(own, meta.Applied)
}

// release takes the groups of the guarded server, which include all that the metadata has created up to an index.
func (g *VoteGuard) release(own Groups, metaIndex uint64) (isDone bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if _, isRunning := own[natsimpl.MetaGroup]; !isRunning {
		return false
	}
	g.own = own
	g.addReports(own)
	if f := g.findFloor(natsimpl.MetaGroup); f.hasLeader && metaIndex >= max(f.index, 1) {
		g.hasMetadata = true
	}
	if !g.hasMetadata {
		return false
	}
	for name := range g.pending {
		if replica, exists := own[name]; !exists || !g.restricts(name) || g.findFloor(name).isReachedBy(replica) {
			delete(g.pending, name)
		}
	}
	return len(g.pending) == 0
}

func (g *VoteGuard) findFloor(group string) floor {
	meta := g.own[natsimpl.MetaGroup]
	return g.pending[group].findFloor(func(id string) bool {
		_, isPeer := meta.Peers[id]
		return g.hasMetadata && !isPeer && id != meta.ID
	})
}

func (g *VoteGuard) restricts(group string) bool {
	mayBeLost := !g.hasMetadata || g.pending[group] != nil
	return mayBeLost && !slices.Contains(g.intact, group)
}

// supports reports whether the server may help to elect a candidate.
func (g *VoteGuard) supports(group string, candidate position) bool {
	switch {
	case !g.restricts(group):
		return true
	case group == natsimpl.MetaGroup:
		return g.supportsForMetadata(candidate)
	}
	_, isListed := g.own[group]
	return isListed && g.findFloor(group).admits(candidate)
}

// supportsForMetadata relies on nats-server while the own log is empty. The group has no preferred leader and is never new, so
// nats-server then waits for all servers, unless the quorum is forced. It takes a partial log for a complete one, however.
func (g *VoteGuard) supportsForMetadata(candidate position) bool {
	f := g.findFloor(natsimpl.MetaGroup)
	own, isListed := g.own[natsimpl.MetaGroup]
	isEmpty := isListed && own.PIndex == 0
	if isEmpty || candidate.index == 0 || g.isForced.Load() { // Only empty logs vote for an empty candidate.
		return candidate.reaches(f.position)
	}
	return (isListed || f.hasLeader) && f.admits(candidate)
}

// follows reports whether the server may answer the leader of a term, and thereby count toward its quorum.
func (g *VoteGuard) follows(group string, term uint64) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return !g.restricts(group) || g.findFloor(group).admitsLeader(term)
}

// IsRecovering reports whether the server may still lack a part of a group that it has lost.
func (g *VoteGuard) IsRecovering(group string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.restricts(group)
}

// IsLeaderReported reports whether a server has named a leader of the metadata, which the guarded one may not follow yet.
func (g *VoteGuard) IsLeaderReported() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, r := range g.pending[natsimpl.MetaGroup] {
		if r.Leader != "" {
			return true
		}
	}
	return false
}

// ListRecovered returns the groups of the server that are complete, although they may not be synced to disk.
func (g *VoteGuard) ListRecovered() (groups []string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for group := range g.own {
		if !g.restricts(group) {
			groups = append(groups, group)
		}
	}
	return groups
}

// ListMissingServers returns the sorted names of the servers that a group without a confirmed leader is waiting for.
func (g *VoteGuard) ListMissingServers() (names []string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for group := range g.own {
		for _, id := range g.findFloor(group).missing {
			names = append(names, cmp.Or(g.names[id], id))
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
