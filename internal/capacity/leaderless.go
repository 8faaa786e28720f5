package capacity

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/wire"
)

// A confirmed read of a stream without a leader times out, like one over a slow link. This file tells them apart: while a
// stream has no leader, each of its replicas answers for itself.

// isLeaderless reports whether replicas of a stream answer before ctx is done, and none knows a leader. It asks only after
// half of readTimeout, so that it adds no request to a healthy cluster.
func (m *Monitor) isLeaderless(ctx context.Context, stream string) (isLeaderless bool) {
	if !natsio.Sleep(ctx, readTimeout/2) {
		return false
	}

	request := &nats.Msg{Subject: "$JS.API.STREAM.INFO." + stream}
	_ = natsio.CollectReplies(ctx, m.nc, request, func(msg *nats.Msg) bool { // Silence proves nothing.
		var info jetstream.StreamInfo
		if json.Unmarshal(msg.Data, &info) != nil || info.Cluster == nil {
			return true
		}
		isLeaderless = info.Cluster.Leader == ""
		return isLeaderless
	})
	return isLeaderless
}

// addLeaderless moves the unanswered streams that had no leader in an earlier report either to the unavailable ones. A single
// report could have met an election.
func (m *Monitor) addLeaderless(ctx context.Context, r *Report, earlier Report) {
	var unanswered, leaderless []Stream
	for _, s := range r.Unanswered {
		if slices.Contains(r.leaderless, s.NATSName) && slices.Contains(earlier.leaderless, s.NATSName) {
			leaderless = append(leaderless, s)
		} else {
			unanswered = append(unanswered, s)
		}
	}
	if len(leaderless) == 0 {
		return
	}

	r.Unanswered = unanswered
	r.Unavailable = append(r.Unavailable, leaderless...)
	r.Replication.Tolerates = 0
	r.Laggards = m.findLaggards(ctx, leaderless)
}

// findLaggards returns the value of Report.Laggards.
func (m *Monitor) findLaggards(ctx context.Context, leaderless []Stream) map[string][]string {
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	if !access.Allows(ctx, m.nc, wire.PingReplicasSubject) {
		return nil
	}

	found := elections{}
	request := &nats.Msg{Subject: wire.PingReplicasSubject, Data: []byte(replicasRequest)}
	_ = natsio.CollectReplies(ctx, m.nc, request, func(msg *nats.Msg) bool { // A silent server is not compared.
		var reply replicasReply
		if json.Unmarshal(msg.Data, &reply) != nil { // The account has not imported the subject.
			return false
		}
		found.add(reply)
		return true
	})
	_ = access.PublishDenied(m.nc, wire.PingReplicasSubject) // A denial is remembered, so that it is not repeated.

	laggards := map[string][]string{}
	for _, s := range leaderless {
		laggards[s.NATSName] = found.listLaggards(s.NATSName)
	}
	return laggards
}
