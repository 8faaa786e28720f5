package provision

import (
	"errors"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/outcome"
)

func TestJudgePlacement(t *testing.T) {
	noPeers := func(reasons string) error {
		return &jetstream.APIError{Code: 400, ErrorCode: codeNoPeers, Description: "no suitable peers for placement" + reasons}
	}
	small := noPeers(", insufficient storage")
	offline := noPeers(", peer offline")
	smallAndOffline := noPeers(", peer offline, insufficient storage")

	// The stream is on the servers a, b and c, of which c may be down.
	for name, c := range map[string]struct {
		placedOn   string
		refusal    error
		isDown     bool
		keepsSize  bool
		isUnproven bool
		want       error
	}{
		"five servers with space":  {placedOn: "a b c d e"},
		"three servers with space": {refusal: noPeers("")},
		"small server":             {refusal: small, want: small},
		"overbooked server":        {refusal: small, keepsSize: true, want: ErrOverbooked},

		"known replica is down":                  {refusal: noPeers(""), isDown: true},
		"unknown replica is down":                {refusal: offline, isDown: true, want: outcome.ErrWouldDiscard},
		"same size beside a server that is down": {refusal: offline, isDown: true, keepsSize: true},
		"another server is down":                 {refusal: offline},

		"small bystander":                {placedOn: "a b c", refusal: small},
		"overbooked bystander":           {placedOn: "a b c d", refusal: small, keepsSize: true},
		"bystander and a replica down":   {placedOn: "a b", refusal: smallAndOffline, isDown: true, keepsSize: true},
		"small replica beside bystander": {placedOn: "a b d", refusal: small, want: small},
		"overbooked among five":          {placedOn: "a c d e", refusal: small, keepsSize: true, want: ErrOverbooked},

		"five others have space":   {placedOn: "a b d e f", isUnproven: true},
		"one server for each zone": {placedOn: "a b d", refusal: noPeers(", insufficient storage, server tag not unique"), isUnproven: true},
	} {
		followers := []*jetstream.PeerInfo{{Name: "b", Current: true}, {Name: "c", Current: !c.isDown}}
		stream := &jetstream.StreamInfo{Cluster: &jetstream.ClusterInfo{Leader: "a", Replicas: followers}}
		p := placement{servers: strings.Fields(c.placedOn), refusal: c.refusal}

		isProven, err := p.judge(stream, jetstream.StreamConfig{}, !c.keepsSize)
		wantProven := c.want == nil && !c.isUnproven
		if !errors.Is(err, c.want) || isProven != wantProven {
			t.Errorf("%s: judge() = %t, %v, want %t, %v", name, isProven, err, wantProven, c.want)
		}
	}
}
