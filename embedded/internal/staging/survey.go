package staging

import (
	"context"
	"fmt"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/embedded/internal/instance"
	"github.com/catga/catga-go/embedded/internal/monitor"
	"github.com/catga/catga-go/embedded/internal/natsimpl"
	"github.com/catga/catga-go/internal/wire"
)

// surveyPeers asks the connected servers for their roles.
func surveyPeers(ctx context.Context, i *instance.Instance, sys *nats.Conn) (peers survey) {
	details := server.JSzOptions{Streams: true}
	for _, r := range monitor.Collect[server.JSInfo](ctx, sys, monitor.Ping("JSZ"), details, i.CountServers()) {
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
		for name := range monitor.IndexStreams(&r.Data) {
			p.hasData = p.hasData || !wire.IsProbeStream(name)
		}
		peers = append(peers, p)
	}
	return peers
}

// survey is surveyPeers, but also finishes if ctx is done, because the error of a canceled start counts the servers that are up.
func (g *staged) survey(ctx context.Context) survey {
	return surveyPeers(context.WithoutCancel(ctx), g.inst, g.sys)
}

// checkHealth describes a server that is absent or unhealthy, or returns "".
func (g *staged) checkHealth(ctx context.Context) string {
	servers := g.inst.Spec.Servers
	health := monitor.Collect[server.HealthStatus](ctx, g.sys, monitor.Ping("HEALTHZ"), server.HealthzOptions{Details: true}, servers)
	if len(health) < servers {
		return "a server does not respond"
	}
	for _, r := range health {
		if natsimpl.ParseHealth(&r.Data).Problems != "" {
			return fmt.Sprintf("server %s fails its health check", r.Server.Name)
		}
	}
	return ""
}
