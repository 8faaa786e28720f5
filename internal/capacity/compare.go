package capacity

import (
	"context"
	"encoding/json"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/wire"
)

// Acknowledgements and expiry reach the replicas at different moments, so a difference counts only if it stays exactly the
// same over these samples. The catga command has no earlier report to compare with.
const (
	divergenceSamples  = 12
	divergenceInterval = 250 * time.Millisecond
)

// lastDivergent is the previous result of findDivergent.
type lastDivergent = atomic.Pointer[[]Divergence]

// findDivergent returns the replicas that differ persistently. It takes seconds only when it first finds one.
func (m *Monitor) findDivergent(ctx context.Context, r Replication) (confirmed []Divergence) {
	states := m.readReplicas(ctx, r)
	if earlier := m.divergent.Load(); earlier != nil {
		confirmed = slices.DeleteFunc(slices.Clone(*earlier), states.refutes)
	}
	suspects := slices.DeleteFunc(states.listDivergent(), func(d Divergence) bool {
		return slices.ContainsFunc(confirmed, d.isSameReplica)
	})
	seen := map[Divergence]int{}
	for n := 0; n < divergenceSamples && len(suspects) > 0; n++ {
		if !natsio.Sleep(ctx, divergenceInterval) {
			return confirmed
		}
		states = m.readReplicas(ctx, r)
		suspects = slices.DeleteFunc(suspects, func(d Divergence) bool {
			surplus, ok := states.compare(d.Stream, d.Server)
			if ok {
				seen[d]++
			}
			return ok && surplus != d.Surplus
		})
	}
	for _, d := range suspects {
		if seen[d] > divergenceSamples/2 {
			confirmed = append(confirmed, d)
		}
	}
	m.divergent.Store(&confirmed)
	return confirmed
}

// readReplicas asks the servers that are current about their replicas. It returns nothing if the NATS user may not ask.
func (m *Monitor) readReplicas(ctx context.Context, r Replication) replicaStates {
	states := replicaStates{}
	for _, s := range r.Streams {
		if s.Wanted > 1 {
			states[s.NATSName] = map[string]replicaState{}
		}
	}
	awaited := map[string]bool{}
	for _, s := range r.Servers {
		if s.Replicas > 0 && s.Current == s.Replicas {
			awaited[s.Name] = true
		}
	}
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	if len(states) == 0 || len(awaited) < 2 || !access.Allows(ctx, m.nc, wire.PingReplicasSubject) {
		return nil
	}
	request := &nats.Msg{Subject: wire.PingReplicasSubject, Data: []byte(replicasRequest)}
	_ = natsio.CollectReplies(ctx, m.nc, request, func(msg *nats.Msg) bool { // A silent server is not compared.
		var reply replicasReply
		if json.Unmarshal(msg.Data, &reply) != nil { // The account has not imported the subject.
			return false
		}
		for _, s := range reply.Data.Streams {
			if awaited[reply.Server.Name] && states[s.Name] != nil {
				states[s.Name][reply.Server.Name] = s.State
			}
		}
		delete(awaited, reply.Server.Name)
		return len(awaited) > 0
	})
	_ = access.PublishDenied(m.nc, wire.PingReplicasSubject) // A denial is remembered, so that it is not repeated.
	return states
}

const replicasRequest = `{"streams":true}`

// replicasReply is a server's reply on wire.PingReplicasSubject.
type replicasReply struct {
	Server identity
	Error  struct{ Description string }
	Data   struct {
		Streams []struct {
			Name    string
			State   replicaState
			Cluster *jetstream.ClusterInfo
		} `json:"stream_detail"`
	}
}
