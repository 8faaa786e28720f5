package replicas

import (
	"encoding/json"
	"errors"
	"os"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestQuorumAge(t *testing.T) {
	type peers = []*jetstream.PeerInfo
	const none = -1
	for name, c := range map[string]struct {
		leader string
		peers  peers
		want   time.Duration
	}{
		"unreplicated":             {"a", nil, 0},
		"one of two followers":     {"a", peers{{Active: 90}, {Active: 5}}, 5},
		"two of four followers":    {"a", peers{{Active: 90}, {Active: 5}, {}, {Active: 70}}, 70},
		"the only follower":        {"a", peers{{Active: 90}}, 90},
		"a coarse clock":           {"a", peers{{Current: true}, {}}, 0},
		"replicas being added":     {"a", peers{{Pending: true}, {Pending: true}}, 0},
		"no follower has answered": {"a", peers{{}, {}}, none},
		"no leader":                {"", peers{{Active: 1}, {Active: 1}, {Current: true}}, none},
		"a follower's view":        {"a", peers{{Name: "a", Active: 1}, {Active: 1}}, none},
	} {
		age, ok := OfReport(&jetstream.ClusterInfo{Leader: c.leader, Replicas: c.peers}, time.Time{}).QuorumAge()
		if ok != (c.want != none) || ok && age != c.want {
			t.Errorf("%s: got %d, %t, want %d", name, age, ok, c.want)
		}
	}
}

func TestIsFrozen(t *testing.T) {
	now := time.Now()
	for name, c := range map[string]struct {
		peer   jetstream.PeerInfo
		tenure time.Duration
		want   bool
	}{
		"healthy":                   {jetstream.PeerInfo{Current: true, Active: time.Second}, time.Hour, false},
		"just heard":                {jetstream.PeerInfo{Current: true}, time.Hour, false},
		"catching up":               {jetstream.PeerInfo{Lag: 5000, Active: time.Second}, time.Hour, false},
		"silent in an idle stream":  {jetstream.PeerInfo{Current: true, Active: 5 * time.Second}, time.Hour, true},
		"silent since the election": {jetstream.PeerInfo{}, time.Hour, true},
		"just after the election":   {jetstream.PeerInfo{}, time.Second, false},
		"being added":               {jetstream.PeerInfo{Pending: true}, time.Hour, false},
		"down":                      {jetstream.PeerInfo{Offline: true, Active: time.Minute}, time.Hour, false},
	} {
		group := &jetstream.ClusterInfo{LeaderSince: new(now.Add(-c.tenure)), Replicas: []*jetstream.PeerInfo{&c.peer}}
		if got := OfReport(group, now).Any(Follower.IsFrozen); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

// The reports were recorded from nats-server 2.15.3. One of three servers is stopped, cut off or full, or two are new.
func TestRecordedReports(t *testing.T) {
	type verdict struct{ unanimous, frozen, stale, lost bool }
	for name, want := range map[string]verdict{
		"healthy": {unanimous: true},
		"stopped": {lost: true},
		"cut-off": {frozen: true, stale: true, lost: true},
		"full":    {frozen: true, stale: true, lost: true},
		"new":     {unanimous: true},
	} {
		var info jetstream.StreamInfo
		data, err := os.ReadFile("testdata/" + name + ".json")
		if err := errors.Join(err, json.Unmarshal(data, &info)); err != nil {
			t.Fatal(err)
		}
		g := OfStream(&info)
		age, ok := g.UnanimityAge()
		got := verdict{
			unanimous: ok && age < HeardWithin,
			frozen:    g.Any(Follower.IsFrozen),
			stale:     g.Any(Follower.MayServeStaleReads),
			lost:      g.Any(func(f Follower) bool { return f.IsLost(false) }),
		}
		if _, hasQuorum := g.QuorumAge(); got != want || !hasQuorum {
			t.Errorf("%s: got %+v and quorum %t, want %+v", name, got, hasQuorum, want)
		}
	}
}

func TestPredecessorMayBeARivalUntilItAnswers(t *testing.T) {
	elected := time.Unix(0, 0)
	for silence, want := range map[time.Duration]bool{0: false, time.Second / 2: true, 2 * time.Second: false} {
		report := &jetstream.ClusterInfo{Leader: "a", LeaderSince: &elected, Replicas: []*jetstream.PeerInfo{
			{Active: 1, Current: true}, {Active: silence, Lag: 1},
		}}
		if _, got := OfReport(report, elected.Add(time.Second)).UnanimityAge(); got != want {
			t.Errorf("silent for %v, a second after the election: got %t", silence, got)
		}
	}
}
