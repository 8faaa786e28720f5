package integrity

import (
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/embedded/internal/natsimpl/filestore"
	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) { natstest.Main(m) }

func TestChooseRemedy(t *testing.T) {
	running := func(name string, messages uint64) witness {
		return witness{name: name, streams: map[string]server.StreamDetail{"S": {
			Cluster: &server.ClusterInfo{Leader: "leader", Replicas: make([]*server.PeerInfo, 2)}, RaftGroup: "G",
			Config: &server.StreamConfig{Replicas: 3}, State: server.StreamState{Msgs: messages, LastSeq: 9},
		}}}
	}
	leader, follower, empty := running("leader", 9), running("b", 9), running("c", 0)
	empty.streams["S"] = server.StreamDetail{Config: &server.StreamConfig{}}
	starting := running("leader", 9)
	starting.streams["S"].Cluster.Replicas = nil
	fetching := running("c", 3)
	fetching.logs = map[string]raftLog{"G": {Paused: true}}
	intact, damaged := witness{isScout: true, intact: []string{"S"}}, witness{isScout: true}
	for name, c := range map[string]struct {
		replicas int
		peers    witnesses
		want     remedy
	}{
		"a leader":                     {3, witnesses{leader, follower}, remedy{isSafe: true}},
		"a leader that lacks messages": {3, witnesses{running("leader", 5), follower}, remedy{hasSource: true}},
		"a server without Raft so far": {3, witnesses{starting}, remedy{hasSource: true}},
		"no leader of the metadata":    {3, witnesses{follower, follower}, remedy{isSafe: true}},
		"an election is under way":     {3, witnesses{follower, {leadsMetadata: true, streams: follower.streams}}, remedy{hasSource: true}},
		"no peers":                     {3, nil, remedy{}},
		"one peer, which may lag":      {3, witnesses{follower}, remedy{hasSource: true}},
		"all others are intact":        {3, witnesses{follower, intact}, remedy{isSafe: true}},
		"one of them has a new disk":   {3, witnesses{empty, intact}, remedy{hasSource: true}},
		"the other of two is refilled": {2, witnesses{fetching, {}}, remedy{}},
		"two are damaged":              {3, witnesses{follower, damaged}, remedy{hasSource: true, isFinal: true}},
		"all are damaged":              {3, witnesses{damaged, damaged}, remedy{isFinal: true}},
		"deleted meanwhile":            {3, witnesses{{leadsMetadata: true}, {}}, remedy{isSafe: true}},
		"unreplicated":                 {1, witnesses{{leadsMetadata: true}, {}}, remedy{isFinal: true}},
	} {
		got := c.peers.chooseRemedy(&filestore.Copy{Name: "S", Replicas: c.replicas}, 3, time.Minute)
		if got.obstacle = ""; got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}

func TestExpiredMessageProvesNoDamage(t *testing.T) {
	for _, c := range []struct {
		ttl    string
		maxAge time.Duration
		want   bool
	}{
		{"", 0, false},
		{"", time.Hour, false},
		{"", time.Second, true},
		{"25s", 0, true},
		{"25", 0, true},
		{"1m0s", 0, false},
		{"3600", 0, false},
		{"never", time.Second, false},
	} {
		if got := hasExpired(time.Minute, c.ttl, c.maxAge); got != c.want {
			t.Errorf("TTL %q and MaxAge %v: %v", c.ttl, c.maxAge, got)
		}
	}
}
