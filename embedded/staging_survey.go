package embedded

import (
	"context"
	"fmt"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/embedded/internal/monitor"
	"github.com/catga/catga-go/internal/wire"
)

// surveyPeers asks the connected servers for their roles.
func (i *instance) surveyPeers(ctx context.Context, sys *nats.Conn) (peers survey) {
	details := server.JSzOptions{Streams: true}
	for _, r := range monitor.Collect[server.JSInfo](ctx, sys, monitor.Ping("JSZ"), details, i.srv.NumRemotes()+1) {
		if _, isScout := r.Server.Metadata[wire.MetadataIntactCopies]; isScout { // It has not started yet.
			continue
		}
		p := peerState{
			name:           r.Server.Name,
			role:           role(r.Server.Metadata[wire.MetadataGrowthRole]),
			hasData:        r.Data.Store > 0 || r.Data.ReservedStore > 0,
			hasRestoreFrom: r.Server.Metadata[wire.MetadataRestoreFrom] != "",
			wasRestored:    r.Server.Metadata[wire.MetadataRestored] != "",
		}
		for name := range indexStreams(&r.Data) {
			p.hasData = p.hasData || !wire.IsProbeStream(name)
		}
		peers = append(peers, p)
	}
	return peers
}

// checkHealth describes a server that is absent or unhealthy, or returns "".
func (g *staging) checkHealth(ctx context.Context) string {
	servers := g.inst.set.Cluster.Servers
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
