package read

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio/replicas"
)

func TestOnlyContactWithAllFollowersIsALease(t *testing.T) {
	const length, ms = 3 * time.Second, time.Millisecond
	asked := time.Unix(1e9, 0)
	for _, c := range []struct {
		what     string
		leader   string
		silences []time.Duration
		want     time.Time
	}{
		{"one replica", "a", nil, asked.Add(length)},
		{"all have answered", "a", []time.Duration{100 * ms, 900 * ms}, asked.Add(length - 900*ms)},
		{"one may be campaigning", "a", []time.Duration{100 * ms, 4000 * ms}, asked.Add(-100 * ms)},
		{"two of five may be", "a", []time.Duration{100 * ms, 200 * ms, 4000 * ms, 5000 * ms}, asked.Add(-200 * ms)},
		{"cut off", "a", []time.Duration{8000 * ms, 9000 * ms}, asked.Add(-8000 * ms)},
		{"no leader", "", []time.Duration{100 * ms, 100 * ms}, time.Time{}},
	} {
		info := &jetstream.StreamInfo{Cluster: &jetstream.ClusterInfo{Leader: c.leader}}
		for _, silence := range c.silences {
			info.Cluster.Replicas = append(info.Cluster.Replicas, &jetstream.PeerInfo{Name: "peer", Current: true, Active: silence})
		}
		if got := certainUntil(replicas.OfStream(info), asked, length); !got.Equal(c.want) {
			t.Errorf("%s: certain until %v, want %v", c.what, got, c.want)
		}
	}
}

func TestToleranceReportsTheOldestAnswer(t *testing.T) {
	ctx, asOf := AllowAge(t.Context(), 2*time.Second)
	start := asOf()
	accept := func(tolerance *tolerance, age time.Duration) bool {
		return tolerance.accept(start.Add(-age), start, 3*time.Second)
	}
	if accept(nil, time.Millisecond) || !accept(nil, 0) {
		t.Error("without a tolerance, exactly the answers from the start on must count")
	}
	if accept(toleranceOf(ctx), 2500*time.Millisecond) || accept(toleranceOf(AllowRecent(ctx)), 4*time.Second) {
		t.Error("an answer that is too old counts")
	}
	if !accept(toleranceOf(ctx), time.Second) || !accept(toleranceOf(ctx), -time.Second) {
		t.Error("a recent answer does not count")
	}
	if age := start.Sub(asOf()); age != time.Second {
		t.Errorf("the reads are %v old, want 1s", age)
	}
}

func TestReadsOfASearchShareOneProof(t *testing.T) {
	const limit = 3 * time.Second
	search := toleranceOf(AsOfNow(t.Context()))
	at := func(d time.Duration) time.Time { return search.since.Add(d) }
	if search.accept(at(-time.Millisecond), at(0), limit) {
		t.Error("a proof from before the search was accepted")
	}
	if !search.accept(at(0), at(time.Second), limit) {
		t.Error("a later read needs its own proof")
	}
	if search.accept(at(0), at(2*limit), limit) {
		t.Error("a read was accepted without a recent quorum")
	}
}
