package read

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

func TestFindFrozen(t *testing.T) {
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
		if got := len(findFrozen(group, now)) > 0; got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func TestFrozenServerIsBlamedForAWhile(t *testing.T) {
	seen := time.Now()
	s := sightings{byServer: map[string]time.Time{"full": seen, "restarted": seen}, own: "full"}
	for _, c := range []struct {
		own          string
		after        time.Duration
		retry, leave bool
	}{
		{"healthy", 0, true, false},
		{"restarted", 0, true, false},
		{"full", 0, true, true},
		{"full", time.Second, true, false},
		{"full", 10 * time.Second, true, true},
		{"full", time.Minute, false, false},
	} {
		if retry, leave := s.blame(c.own, seen.Add(c.after)); retry != c.retry || leave != c.leave {
			t.Errorf("%+v: got %t and %t", c, retry, leave)
		}
	}
}
