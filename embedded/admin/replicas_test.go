package admin

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
)

func TestIncomplete(t *testing.T) {
	// kept returns what three servers say about a stream and its consumer.
	kept := func(replicas int, views map[string]*server.ClusterInfo, consumer map[string]*server.ClusterInfo) map[string]server.JSInfo {
		all := map[string]server.JSInfo{"a": {}, "b": {}, "c": {}}
		for by, info := range views {
			s := server.StreamDetail{Name: "S", Cluster: info, Config: &server.StreamConfig{Replicas: replicas}}
			if c, ok := consumer[by]; ok {
				s.Consumer = []*server.ConsumerInfo{{Name: "c", Cluster: c, Config: &server.ConsumerConfig{Durable: "c"}}}
			}
			all[by] = server.JSInfo{AccountDetails: []*server.AccountDetail{{Name: "$G", Streams: []server.StreamDetail{s}}}}
		}
		return all
	}
	// led is what a server says about a group: who leads it, and who else is in it.
	led := func(by string, others ...string) *server.ClusterInfo {
		info := &server.ClusterInfo{Leader: by}
		for _, o := range others {
			info.Replicas = append(info.Replicas, &server.PeerInfo{Name: o, Current: true})
		}
		return info
	}
	moving := led("a", "b", "c")
	moving.Desired = &server.DesiredClusterInfo{}
	type views = map[string]*server.ClusterInfo
	full := views{"a": led("a", "b", "c"), "b": led("a", "a", "c"), "c": led("a", "a", "b")}
	for _, c := range []struct {
		name string
		kept map[string]server.JSInfo
		want string
	}{
		{"nothing", kept(3, nil, nil), ""},
		{"all", kept(3, full, full), ""},
		{"one replica", kept(1, views{"b": led("b")}, nil), ""},
		{"more replicas than servers", kept(5, full, nil), ""},
		{"no leader", kept(3, views{"a": led("", "b", "c"), "b": led("x", "a", "c")}, nil), "stream S has no leader"},
		{"one is missing", kept(3, views{"a": led("a", "b"), "b": led("a", "a")}, nil), "stream S has 2 of 3 replicas"},
		{"one is lost", kept(3, views{"a": led("a", "b", "x"), "b": led("a", "a", "x")}, nil), "stream S has 2 of 3 replicas"},
		{"one has not started", kept(3, views{"a": led("a", "b", "c"), "b": led("a", "a", "c")}, nil), "stream S has 2 of 3 replicas"},
		{"is being moved", kept(3, views{"a": moving, "b": full["b"], "c": full["c"]}, nil), "stream S is being copied"},
		{"a consumer without a leader", kept(3, full, views{"a": led("", "a")}), "consumer c of stream S has no leader"},
		{"a consumer with fewer replicas", kept(3, full, views{"a": led("a", "b"), "b": led("a", "a")}), "consumer c of stream S has 2 of 3 replicas"},
	} {
		if got := describeIncomplete(c.kept, streamEnds{}); got != c.want {
			t.Errorf("%s: %q instead of %q", c.name, got, c.want)
		}
	}
	// A long list is shortened.
	many := server.AccountDetail{Name: "other"}
	for i := range 5 {
		many.Streams = append(many.Streams, server.StreamDetail{Name: fmt.Sprint("S", i), Cluster: led(""), Config: &server.StreamConfig{Replicas: 3}})
	}
	got := describeIncomplete(map[string]server.JSInfo{"a": {AccountDetails: []*server.AccountDetail{&many}}}, streamEnds{})
	if !strings.HasPrefix(got, "stream S0 of account other has no leader, ") || !strings.HasSuffix(got, ", and 2 more") {
		t.Errorf("%q", got)
	}
}

func TestReplicasMustReachTheEndOfTheirLeader(t *testing.T) {
	const lacking = "stream S lacks messages on c"
	ends := streamEnds{}
	for _, survey := range []struct {
		name     string
		lastSeqs map[string]uint64
		want     string
	}{
		{"a replica is empty", map[string]uint64{"a": 5, "b": 5, "c": 0}, lacking},
		{"it is catching up", map[string]uint64{"a": 9, "b": 9, "c": 4}, lacking},
		{"it lacks only later messages", map[string]uint64{"a": 20, "b": 19, "c": 5}, ""},
		{"the stream was replaced", map[string]uint64{"a": 2, "b": 2, "c": 1}, lacking},
		{"the replacement is complete", map[string]uint64{"a": 2, "b": 2, "c": 2}, ""},
	} {
		kept := map[string]server.JSInfo{}
		for by, lastSeq := range survey.lastSeqs {
			s := server.StreamDetail{
				Name:    "S",
				Config:  &server.StreamConfig{Replicas: 3},
				State:   server.StreamState{LastSeq: lastSeq},
				Cluster: &server.ClusterInfo{Leader: "a", Replicas: []*server.PeerInfo{{Name: "b"}, {Name: "c"}}},
			}
			kept[by] = server.JSInfo{AccountDetails: []*server.AccountDetail{{Name: "$G", Streams: []server.StreamDetail{s}}}}
		}

		if got := describeIncomplete(kept, ends); got != survey.want {
			t.Errorf("%s: %q instead of %q", survey.name, got, survey.want)
		}
	}
}

func TestConsumerReplicas(t *testing.T) {
	var got []int
	for _, c := range []struct {
		consumer server.ConsumerConfig
		stream   server.StreamConfig
	}{
		{server.ConsumerConfig{Durable: "d"}, server.StreamConfig{Replicas: 3}},
		{server.ConsumerConfig{}, server.StreamConfig{Replicas: 3}},
		{server.ConsumerConfig{}, server.StreamConfig{Replicas: 3, Retention: server.WorkQueuePolicy}},
		{server.ConsumerConfig{Replicas: 1, Durable: "d"}, server.StreamConfig{Replicas: 3}},
		{server.ConsumerConfig{Replicas: 5, Durable: "d"}, server.StreamConfig{Replicas: 3}},
	} {
		got = append(got, consumerReplicas(&c.consumer, &c.stream))
	}
	if want := []int{3, 1, 3, 1, 3}; !slices.Equal(got, want) {
		t.Errorf("%v instead of %v", got, want)
	}
}
