package natsraft

import (
	"slices"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/embedded/internal/natsimpl"
)

// These types have the fields of their namesakes in nats-server. The tests of package embedded use the real ones.
type (
	voteRequest  struct{ term, lastTerm, lastIndex uint64 }
	voteResponse struct{ granted bool }
)

// follower returns a replica in a group of the servers a, b and me, which has applied its whole log.
func follower(id string, term, index uint64) server.RaftzGroup {
	peers := map[string]server.RaftzGroupPeer{"a": {}, "b": {}, "me": {}}
	delete(peers, id)
	return server.RaftzGroup{
		ID: id, Term: term, PTerm: term, PIndex: index, Committed: index, Applied: index, Peers: peers, Size: 3, QuorumNeeded: 2,
	}
}

func leader(id string, term, index uint64) server.RaftzGroup {
	r := follower(id, term, index)
	r.Leader = id
	return r
}

func hearsCandidate(g *VoteGuard, group string, term, index uint64) bool {
	request := &voteRequest{term: 9, lastTerm: term, lastIndex: index}
	g.Filter(nil, "RAFT [me - "+group+requestSuffix, []any{request})
	return request.term == 9
}

func countsVotes(g *VoteGuard, group string) bool {
	response := &voteResponse{granted: true}
	g.Filter(nil, "RAFT [me - "+group+responseSuffix, []any{response})
	return response.granted
}

func TestLeaderIsReportedBeforeItIsFollowed(t *testing.T) {
	g := NewVoteGuard(nil)
	g.Report(Groups{natsimpl.MetaGroup: follower("a", 2, 50)})
	if g.IsLeaderReported() {
		t.Error("a leader is reported, although no server has named one")
	}

	g.Report(Groups{natsimpl.MetaGroup: leader("a", 2, 50)})
	if !g.IsLeaderReported() {
		t.Error("the leader is not reported")
	}
	if g.follows(natsimpl.MetaGroup, 2) {
		t.Error("the server follows the leader without the term of b")
	}
}

func TestGuardOfAStream(t *testing.T) {
	type replicas = []server.RaftzGroup
	empty, emptyPeer, survivor := follower("me", 0, 0), follower("b", 0, 0), follower("a", 2, 50)
	fetching := follower("me", 2, 50)
	fetching.Applied = 0
	for name, c := range map[string]struct {
		own     server.RaftzGroup
		reports replicas
		removed string

		missing             []string
		mayLead, isRefilled bool
	}{
		"the survivor is down":     {own: empty, reports: replicas{emptyPeer}, missing: []string{"a"}},
		"a better log may be down": {own: empty, reports: replicas{survivor}, missing: []string{"b"}},
		"all have reported":        {own: empty, reports: replicas{survivor, emptyPeer}},
		"a successor may be down":  {own: empty, reports: replicas{leader("a", 2, 50)}, missing: []string{"b"}},
		"the quorum was forced":    {own: empty, reports: replicas{survivor}, removed: "b"},
		"two partial logs":         {own: follower("me", 2, 49), reports: replicas{survivor, follower("b", 2, 49)}},
		"a deposed leader":         {own: follower("me", 1, 70), reports: replicas{survivor, leader("b", 1, 70)}},
		"only the snapshot":        {own: fetching, reports: replicas{leader("a", 2, 50)}, mayLead: true},
		"a confirmed leader":       {own: empty, reports: replicas{leader("a", 2, 50), follower("b", 2, 40)}},
		"a busy group": {
			own: follower("me", 2, 50), reports: replicas{leader("a", 2, 50), leader("a", 2, 90), follower("b", 2, 90)},
			mayLead: true, isRefilled: true,
		},
		"the survivor is lost too": {
			own: empty, reports: replicas{leader("a", 2, 50), follower("a", 0, 0), emptyPeer},
			mayLead: true, isRefilled: true,
		},
		"the survivor was removed": {own: empty, reports: replicas{survivor, emptyPeer}, removed: "a", mayLead: true, isRefilled: true},
	} {
		t.Run(name, func(t *testing.T) {
			g := NewVoteGuard(nil)
			for _, r := range c.reports {
				g.Report(Groups{"S": r})
			}
			g.Report(Groups{natsimpl.MetaGroup: follower("a", 1, 5)})
			g.Report(Groups{natsimpl.MetaGroup: follower("b", 1, 5)})
			meta := leader("me", 1, 5)
			delete(meta.Peers, c.removed)
			if got := g.release(Groups{natsimpl.MetaGroup: meta, "S": c.own}, 5); got != c.isRefilled {
				t.Errorf("refilled: %v", got)
			}
			if got := g.ListMissingServers(); !slices.Equal(got, c.missing) {
				t.Errorf("waits for %v, want %v", got, c.missing)
			}
			if got := countsVotes(g, "S"); got != c.mayLead {
				t.Errorf("may lead: %v", got)
			}
			if got := hearsCandidate(g, "S", 2, 50); got != (c.missing == nil) {
				t.Errorf("votes for the survivor: %v", got)
			}
			if got := hearsCandidate(g, "S", 2, 49); got != c.isRefilled {
				t.Errorf("votes for a shorter log: %v", got)
			}
			if !hearsCandidate(g, "later", 0, 0) {
				t.Error("a group that is created later cannot elect a leader")
			}
		})
	}
}

func TestGuardWithoutMetadata(t *testing.T) {
	g := NewVoteGuard([]string{"intact"})
	if !hearsCandidate(g, natsimpl.MetaGroup, 0, 0) || !countsVotes(g, natsimpl.MetaGroup) {
		t.Error("a new cluster cannot elect a leader")
	}
	g.Report(Groups{natsimpl.MetaGroup: leader("a", 1, 5)})
	g.Report(Groups{natsimpl.MetaGroup: follower("b", 1, 5)})
	if hearsCandidate(g, natsimpl.MetaGroup, 0, 0) || countsVotes(g, natsimpl.MetaGroup) || !hearsCandidate(g, natsimpl.MetaGroup, 1, 5) {
		t.Error("the survivor is not the only candidate for the metadata")
	}
	if g.release(Groups{natsimpl.MetaGroup: follower("me", 1, 5)}, 4) || hearsCandidate(g, "S", 0, 0) || countsVotes(g, "S") {
		t.Error("a group counts as new although the last entry of the metadata may create it")
	}
	if !hearsCandidate(g, "intact", 0, 0) {
		t.Error("an intact group is restricted")
	}
}

func TestPartialMetadataWaitsForMissingServers(t *testing.T) {
	const meta = natsimpl.MetaGroup
	for name, c := range map[string]struct {
		ownIndex                         uint64
		isForced, hasAllReports, mayVote bool
	}{
		"an empty log":          {mayVote: true},
		"a partial log":         {ownIndex: 3},
		"the quorum was forced": {ownIndex: 3, isForced: true, mayVote: true},
		"all have reported":     {ownIndex: 3, hasAllReports: true, mayVote: true},
	} {
		g := NewVoteGuard(nil)
		if hearsCandidate(g, meta, 1, 3) {
			t.Error("the server votes before it knows its own log")
		}
		g.isForced.Store(c.isForced)
		g.Report(Groups{meta: follower("b", 1, 3)})
		if c.hasAllReports {
			g.Report(Groups{meta: follower("a", 1, 3)})
		}
		g.release(Groups{meta: follower("me", min(c.ownIndex, 1), c.ownIndex)}, c.ownIndex)
		if got := hearsCandidate(g, meta, 1, 3); got != c.mayVote {
			t.Errorf("%s: votes: %v", name, got)
		}
	}
}

func TestGuardFollowsOnlyAConfirmedLeader(t *testing.T) {
	type replicas = []server.RaftzGroup
	withTerm := func(r server.RaftzGroup, term uint64) server.RaftzGroup {
		r.Term = term
		return r
	}
	ofFive := func(r server.RaftzGroup) server.RaftzGroup {
		r.Peers = map[string]server.RaftzGroupPeer{"a": {}, "b": {}, "c": {}, "d": {}, "me": {}}
		delete(r.Peers, r.ID)
		r.Size = 5
		r.QuorumNeeded = 3
		return r
	}
	head := leader("a", 2, 50)
	forced := leader("a", 2, 50)
	forced.QuorumNeeded = 1
	withoutPeers := follower("b", 0, 0)
	withoutPeers.Peers = nil

	for name, c := range map[string]struct {
		reports replicas
		want    bool // whether it follows the leader of term 2
	}{
		"nobody has reported":        {},
		"only the leader":            {reports: replicas{head, follower("me", 0, 0)}},
		"both others":                {reports: replicas{head, follower("b", 2, 40)}, want: true},
		"a successor":                {reports: replicas{head, leader("b", 3, 41)}},
		"a candidate with lost vote": {reports: replicas{head, withTerm(follower("b", 2, 50), 3)}},
		"a later campaign":           {reports: replicas{head, follower("b", 2, 50), withTerm(follower("b", 2, 50), 9)}, want: true},
		"its own partial log":        {reports: replicas{head, follower("me", 2, 10)}, want: true},
		"a forced quorum":            {reports: replicas{forced}, want: true},
		"an election after the loss": {reports: replicas{follower("a", 1, 49), head}, want: true},
		"a campaign before the loss": {reports: replicas{withTerm(follower("a", 1, 49), 2), head}},
		"a new group":                {reports: replicas{follower("a", 0, 0), follower("b", 0, 0), follower("me", 0, 0)}, want: true},
		"unknown peers":              {reports: replicas{withoutPeers}},
		"three of five": {
			reports: replicas{ofFive(head), ofFive(follower("b", 2, 50)), ofFive(follower("c", 2, 50))},
			want:    true,
		},
		"three of five with an empty one": {
			reports: replicas{ofFive(head), ofFive(follower("b", 2, 50)), ofFive(follower("c", 0, 0))},
		},
	} {
		g := NewVoteGuard([]string{"intact"})
		for _, r := range c.reports {
			g.Report(Groups{"S": r})
		}
		if got := g.follows("S", 2); got != c.want {
			t.Errorf("%s: follows() = %v, want %v", name, got, c.want)
		}
		if g.follows("S", 1) && name != "a new group" {
			t.Errorf("%s: the server follows the leader of an earlier term", name)
		}
		if !g.follows("intact", 1) {
			t.Errorf("%s: an intact group does not follow its leader", name)
		}
	}
}
