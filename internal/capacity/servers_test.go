package capacity

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio/replicas"
)

// describeStream returns a stream with three replicas that the server a has led for a term.
func describeStream(term time.Duration, followers ...*jetstream.PeerInfo) reading {
	elected := time.Unix(1e9, 0)
	healthy := &jetstream.PeerInfo{Name: "b", Current: true, Active: time.Millisecond}
	return reading{info: &jetstream.StreamInfo{
		Config: jetstream.StreamConfig{Replicas: 3}, TimeStamp: elected.Add(term),
		Cluster: &jetstream.ClusterInfo{Name: "shop", Leader: "a", LeaderSince: &elected, Replicas: append(followers, healthy)},
	}}
}

func TestServerThatIgnoresAPingIsDownSooner(t *testing.T) {
	streams := []reading{describeStream(time.Hour, &jetstream.PeerInfo{Name: "c", Current: true, Active: 5 * time.Second})}
	for want, running := range map[replicas.ServerState]map[string]identity{
		replicas.Down: {"a": {}, "b": {}},
		replicas.Up:   {"a": {}}, // The user may not send pings.
	} {
		if got := judgeReplication(streams, running).Servers[2].State; got != want {
			t.Errorf("with replies from %v, the server is %s, want %s", running, got, want)
		}
	}
}

func TestStateOfAServer(t *testing.T) {
	type peer = jetstream.PeerInfo
	for _, c := range []struct {
		name      string
		follower  peer
		term      time.Duration
		isRunning bool
		want      replicas.ServerState
	}{
		{"idle", peer{Current: true, Active: time.Second}, time.Hour, true, replicas.Up},
		{"may not be pinged", peer{Current: true, Active: time.Second}, time.Hour, false, replicas.Up},
		{"slowest under load", peer{Active: time.Millisecond, Lag: 40}, time.Hour, true, replicas.Up},
		{"just after an election", peer{Active: time.Minute}, time.Millisecond, true, replicas.Up},
		{"just restarted", peer{Offline: true, Active: time.Second}, time.Hour, true, replicas.Up},
		{"catching up", peer{Active: time.Millisecond, Lag: 50_000}, time.Hour, true, replicas.Lagging},
		{"being added", peer{Pending: true}, time.Hour, true, replicas.Lagging},
		{"full", peer{Active: 11 * time.Second}, time.Hour, true, replicas.Stalled},
		{"crashed", peer{Active: 11 * time.Second}, time.Hour, false, replicas.Down},
		{"crashed before the election", peer{}, 11 * time.Second, false, replicas.Down},
		{"shut down", peer{Offline: true, Current: true, Active: time.Second}, time.Hour, false, replicas.Down},
	} {
		c.follower.Name = "c"
		running := map[string]identity{}
		if c.isRunning {
			running["c"] = identity{Name: "c"}
		}
		spare := 0
		if c.want == replicas.Up {
			spare = 1
		}
		r := judgeReplication([]reading{describeStream(c.term, &c.follower)}, running)
		if r.Servers[2].State != c.want || r.Tolerates != spare || r.Streams[0].Current != 2+spare {
			t.Errorf("%s: got %+v, want %s", c.name, r, c.want)
		}
	}
}

func TestFollowerWithoutProgressIsLagging(t *testing.T) {
	for name, c := range map[string]struct {
		lags   []uint64 // as many as are sampled
		writes uint64   // between two samples
		want   replicas.ServerState
	}{
		"a few writes are in flight":       {[]uint64{3}, 0, replicas.Up},
		"the slowest under load":           {[]uint64{40, 60}, 500, replicas.Up},
		"a short pause":                    {[]uint64{40, 40, 0}, 0, replicas.Up},
		"a former leader":                  {[]uint64{150, 150, 151}, 0, replicas.Lagging},
		"a former leader in a busy stream": {[]uint64{150, 155, 161}, 5, replicas.Lagging},
	} {
		var samples []*jetstream.StreamInfo
		for n, lag := range c.lags {
			info := describeStream(time.Hour, &jetstream.PeerInfo{Name: "c", Active: 2500 * time.Millisecond, Lag: lag}).info
			info.State.LastSeq = uint64(n) * c.writes
			if samples = append(samples, info); needsRecheck(samples) != (len(samples) < len(c.lags)) {
				t.Errorf("%s: the decision after sample %d is wrong", name, n+1)
			}
		}
		if got := judgeReplication([]reading{newReading(Stream{}, samples)}, nil).Servers[2].State; got != c.want {
			t.Errorf("%s: the server is %s, want %s", name, got, c.want)
		}
	}
}

func TestRunningServerThatIgnoresOneLeaderIsStalled(t *testing.T) {
	written := describeStream(time.Hour, &jetstream.PeerInfo{Name: "c", Active: 11 * time.Second})
	idle := describeStream(time.Hour, &jetstream.PeerInfo{Name: "c", Current: true, Active: time.Second})
	got := judgeReplication([]reading{written, idle, idle}, map[string]identity{"c": {Name: "c"}}).Servers[2]
	if got.State != replicas.Stalled {
		t.Errorf("got %+v", got)
	}
}

func TestServerWithAnUnknownNameHasItsPeerID(t *testing.T) {
	lost := &jetstream.PeerInfo{Name: "Server name unknown at this time (peerID: yrzKKRBu)", Offline: true}
	if s := judgeReplication([]reading{describeStream(time.Hour, lost)}, nil).Servers[2]; s.Name != "yrzKKRBu" || s.State != replicas.Down {
		t.Errorf("got %+v", s)
	}
}

func TestServerWithoutReplicasAddsNoTolerance(t *testing.T) {
	r := judgeReplication([]reading{describeStream(time.Hour)}, map[string]identity{
		"new":    {Cluster: "shop", JetStream: true},
		"remote": {Cluster: "bank", JetStream: true},
	})
	if len(r.Servers) != 3 || r.Servers[2].Name != "new" || r.Tolerates != 0 {
		t.Errorf("got %+v", r)
	}
}
