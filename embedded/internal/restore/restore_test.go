package restore

import (
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) { natstest.Main(m) }

func TestCompareReplicas(t *testing.T) {
	want := &loadedStream{replicas: 3, lastSeq: 10, consumers: []loadedConsumer{{name: "C", replicas: 3, idleLimit: time.Minute}}}
	at := func(seq uint64) server.StreamDetail {
		return server.StreamDetail{State: server.StreamState{LastSeq: seq}, Consumer: []*server.ConsumerInfo{{Name: "C"}}}
	}
	bare := server.StreamDetail{State: server.StreamState{LastSeq: 10}}
	for name, c := range map[string]struct {
		found []server.StreamDetail
		age   time.Duration
		lack  string
	}{
		"complete":      {[]server.StreamDetail{at(10), at(10), at(11)}, 0, ""},
		"one is silent": {[]server.StreamDetail{at(10), at(10)}, 0, "2 of 3 replicas have reported"},
		"progress stays visible while the busy leader is silent": {[]server.StreamDetail{at(4), at(7)}, 0, "its replicas lack 9 sequence numbers"},
		"a consumer is missing":                                  {[]server.StreamDetail{at(10), at(10), bare}, time.Hour, "consumer C is not replicated"},
		"it is lost":                                             {[]server.StreamDetail{bare, bare, bare}, 0, "consumer C is not replicated"},
		"it has expired":                                         {[]server.StreamDetail{bare, bare, bare}, time.Hour, ""},
	} {
		if got := compareReplicas(want, c.found, c.age); got != c.lack {
			t.Errorf("%s: got %q, want %q", name, got, c.lack)
		}
	}
}

func TestReplicasAfterARefusal(t *testing.T) {
	const noPeers = "no suitable peers for placement"
	for _, c := range []struct {
		stored int // 1 stands for a standalone server
		code   jetstream.ErrorCode
		text   string
		want   int
	}{
		{5, codeNoPeers, noPeers, 4},
		{5, codeNoPeers, noPeers + ", insufficient storage", 5},
		{3, codeNotClustered, "", 1},
		{3, codeNoTier, "", 3},
		{1, codeNoTier, "", 1},
		{1, codeNoPeers, noPeers + ", insufficient storage", 1},
		{1, codeRestoreFailed, "", 3},
		{1, codeRestoreFailed, "consumer config replicas must match interest retention stream's replicas (10134)", 1},
	} {
		s := Stream{Config: server.StreamConfig{Replicas: c.stored}}
		refusal := &jetstream.APIError{ErrorCode: c.code, Description: c.text}
		if got := lowerPlacement(placement{maxReplicas: maxReplicas, mayRaise: c.stored == 1}, s, refusal).countReplicas(s); got != c.want {
			t.Errorf("%+v: %d replicas", c, got)
		}
	}
}
