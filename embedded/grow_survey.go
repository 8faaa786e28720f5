package embedded

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/embedded/internal/monitor"
	"github.com/catga/catga-go/internal/wire"
)

// surveyPeers asks the connected servers for their roles.
func (i *instance) surveyPeers(ctx context.Context, sys *nats.Conn) (peers survey) {
	for _, r := range monitor.Collect[server.JSInfo](ctx, sys, monitor.Ping("JSZ"), server.JSzOptions{}, i.srv.NumRemotes()+1) {
		if _, isScout := r.Server.Metadata[wire.MetadataIntactCopies]; isScout { // It has not started yet.
			continue
		}
		peers = append(peers, peerState{
			name:    r.Server.Name,
			role:    role(r.Server.Metadata[wire.MetadataGrowthRole]),
			hasData: r.Data.Store > 0 || r.Data.ReservedStore > 0,
		})
	}
	return peers
}

// compareWith describes what the cluster lacks of the original, or returns "". It asks every server, because the leader of
// a stream reports a replica as current before that has fetched the older messages.
func (g *growth) compareWith(ctx context.Context, original *instance) string {
	servers := g.inst.set.Cluster.Servers
	details := server.JSzOptions{Streams: true, Consumer: true, Config: true}
	want, err := original.srv.Jsz(&details)
	if err != nil {
		return err.Error()
	}
	replicas := map[string][]server.StreamDetail{}
	for _, r := range monitor.Collect[server.JSInfo](ctx, g.sys, monitor.Ping("JSZ"), details, servers) {
		for name, stream := range indexStreams(&r.Data) {
			replicas[name] = append(replicas[name], stream)
		}
	}
	streams := indexStreams(want)
	for _, name := range slices.Sorted(maps.Keys(streams)) {
		if lack := compareReplicas(streams[name], replicas[name]); lack != "" {
			return fmt.Sprintf("stream %s: %s", name, lack)
		}
	}
	health := monitor.Collect[server.HealthStatus](ctx, g.sys, monitor.Ping("HEALTHZ"), server.HealthzOptions{Details: true}, servers)
	if len(health) < servers {
		return "a server does not respond"
	}
	for _, r := range health {
		if healthProblems(&r.Data) != "" {
			return fmt.Sprintf("server %s fails its health check", r.Server.Name)
		}
	}
	return ""
}

func indexStreams(info *server.JSInfo) map[string]server.StreamDetail {
	streams := map[string]server.StreamDetail{}
	for _, account := range info.AccountDetails {
		for _, stream := range account.Streams {
			streams[stream.Name] = stream
		}
	}
	return streams
}

// compareReplicas describes what the replicas lack of a stream and its consumers, or returns "". The text changes only if
// they make progress. They need not equal the original, because messages expire and become due in the cluster.
func compareReplicas(original server.StreamDetail, replicas []server.StreamDetail) string {
	if len(replicas) < grownReplicas {
		return fmt.Sprintf("%d of %d replicas exist", len(replicas), grownReplicas)
	}
	var behind uint64
	for _, r := range replicas {
		behind += original.State.LastSeq - min(r.State.LastSeq, original.State.LastSeq)
	}
	if behind > 0 {
		return fmt.Sprintf("its replicas lack %d sequence numbers", behind)
	}
	var incomplete []string
	for _, consumer := range original.Consumer {
		if !isConsumerReplicated(consumer, replicas) {
			incomplete = append(incomplete, consumer.Name)
		}
	}
	if len(incomplete) > 0 {
		return fmt.Sprintf("consumer %s is not replicated", slices.Min(incomplete))
	}
	return ""
}

func isConsumerReplicated(original *server.ConsumerInfo, replicas []server.StreamDetail) bool {
	missing := grownReplicas
	if original.Config.Replicas == 1 || original.Config.Durable == "" {
		missing = 1
	}
	isCopy := func(c *server.ConsumerInfo) bool {
		return c.Name == original.Name && c.Delivered.Consumer >= original.Delivered.Consumer
	}
	for _, r := range replicas {
		if slices.ContainsFunc(r.Consumer, isCopy) {
			missing--
		}
	}
	return missing <= 0
}
