package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/embedded/internal/monitor"
	"github.com/catga/catga-go/internal/natsio"
)

// replicaPollInterval is the delay between two checks of all servers.
const replicaPollInterval = 200 * time.Millisecond

// awaitCompleteReplicas waits until all replicas of all streams and consumers are complete.
//
// The leader of a stream cannot tell: it reports a replica as current once that has the latest messages. The replica
// fetches older messages afterwards, and they are lost if the leader's disk fails first. This function therefore asks
// every server what it stores and whether it is healthy. Health alone would not do, because a replica may not know yet
// that it is behind, and an empty one passes the check while its stream is new.
func awaitCompleteReplicas(ctx context.Context, sys *nats.Conn) error {
	ends := streamEnds{}
	for {
		missing, err := checkReplicas(ctx, sys, ends)
		if missing == "" {
			return err
		}
		if !natsio.Sleep(ctx, replicaPollInterval) {
			return fmt.Errorf("%w: %s (%w)", ErrIncomplete, missing, context.Cause(ctx))
		}
		if !sys.IsConnected() { // This connection never reconnects, so the server is closed.
			return fmt.Errorf("%w: %s (%w)", ErrIncomplete, missing, nats.ErrConnectionClosed)
		}
	}
}

// checkReplicas describes what is incomplete at the moment, or returns "". It returns an error instead if waiting cannot help.
func checkReplicas(ctx context.Context, sys *nats.Conn, ends streamEnds) (missing string, _ error) {
	s, err := surveyServers(ctx, sys, server.JSzOptions{Streams: true, Consumer: true, Config: true})
	if err != nil {
		return err.Error(), nil
	}
	if missing := describeIncomplete(s.kept, ends); missing != "" {
		return missing, nil
	}
	switch misfit := s.describeMisfit(); {
	case misfit == "":
		return checkHealth(ctx, sys, s.online), nil
	case s.managed < len(s.online):
		return "", fmt.Errorf("%w: after the removal, %s, so no node can join: add a server, or run catga replicate %d as a client",
			ErrIncomplete, misfit, s.voters)
	default:
		return misfit, nil
	}
}

// checkHealth returns a problem of one of the servers, or "".
func checkHealth(ctx context.Context, sys *nats.Conn, online []string) string {
	health, err := monitor.CollectFrom[server.HealthStatus](ctx, sys, monitor.Ping("HEALTHZ"), server.HealthzOptions{Details: true}, online)
	if err != nil {
		return err.Error()
	}
	for name, h := range health {
		for _, e := range h.Errors {
			return fmt.Sprintf("server %s: %s", name, e.Error)
		}
	}
	return ""
}

// raftGroup is a replicated stream or consumer, as reported by each server that stores it.
type raftGroup struct {
	name     string
	replicas int                            // as configured
	views    map[string]*server.ClusterInfo // by server
	lastSeqs map[string]uint64              // by server, and 0 for a consumer
}

// streamEnds holds the sequence number that the replicas of each stream must reach. It is the first one that a leader has
// reported, because the followers of a busy stream are always behind the latest.
type streamEnds map[string]uint64

// record takes the last sequence number of a leader, and returns the end. That only falls, as when a stream is replaced.
func (e streamEnds) record(stream string, lastSeq uint64) uint64 {
	if end, isKnown := e[stream]; !isKnown || lastSeq < end {
		e[stream] = lastSeq
	}
	return e[stream]
}

// describeIncomplete lists the streams and consumers that have too few replicas, lack messages or are being moved to other
// servers. kept holds the report of each server.
func describeIncomplete(kept map[string]server.JSInfo, ends streamEnds) string {
	groups := map[string]*raftGroup{}
	add := func(by, name string, replicas int, info *server.ClusterInfo, lastSeq uint64) {
		if info == nil {
			return
		}
		g := groups[name]
		if g == nil {
			g = &raftGroup{name: name, views: map[string]*server.ClusterInfo{}, lastSeqs: map[string]uint64{}}
			groups[name] = g
		}
		g.replicas = max(g.replicas, replicas)
		g.views[by] = info
		g.lastSeqs[by] = lastSeq
	}
	for by, info := range kept {
		for _, account := range info.AccountDetails {
			for _, s := range account.Streams {
				if s.Config == nil {
					continue
				}
				stream := "stream " + s.Name
				if account.Name != server.DEFAULT_GLOBAL_ACCOUNT {
					stream += " of account " + account.Name
				}
				add(by, stream, s.Config.Replicas, s.Cluster, s.State.LastSeq)
				for _, c := range s.Consumer {
					if c.Config != nil {
						add(by, fmt.Sprintf("consumer %s of %s", c.Name, stream),
							consumerReplicas(c.Config, s.Config), c.Cluster, 0)
					}
				}
			}
		}
	}
	var missing []string
	for _, g := range groups {
		if text := g.describeShortfall(len(kept), ends); text != "" {
			missing = append(missing, text)
		}
	}
	slices.Sort(missing)
	const shown = 3
	if n := len(missing) - shown; n > 0 {
		missing = append(missing[:shown], fmt.Sprintf("and %d more", n))
	}
	return strings.Join(missing, ", ")
}

// describeShortfall returns what the group lacks in a cluster with that many online servers, or "".
func (g *raftGroup) describeShortfall(servers int, ends streamEnds) string {
	var leader *server.ClusterInfo
	for by, info := range g.views {
		if info.Leader == by {
			leader = info
		}
	}
	if leader == nil {
		return g.name + " has no leader"
	}
	have := 1
	for _, r := range leader.Replicas {
		if g.views[r.Name] != nil { // A lost server stays in the leader's list for a while.
			have++
		}
	}
	want := min(max(g.replicas, 1), servers)
	switch {
	case have < want:
		return fmt.Sprintf("%s has %d of %d replicas", g.name, have, want)
	case leader.Desired != nil:
		return g.name + " is being copied"
	}

	end := ends.record(g.name, g.lastSeqs[leader.Leader])
	for _, r := range leader.Replicas {
		if lastSeq, hasReported := g.lastSeqs[r.Name]; hasReported && lastSeq < end {
			return fmt.Sprintf("%s lacks messages on %s", g.name, r.Name)
		}
	}
	return ""
}

// consumerReplicas returns how many replicas nats-server gives a consumer.
func consumerReplicas(c *server.ConsumerConfig, s *server.StreamConfig) int {
	switch {
	case c.Replicas == 0 && c.Durable == "" && s.Retention == server.LimitsPolicy:
		return 1
	case c.Replicas == 0 || c.Replicas > s.Replicas:
		return s.Replicas
	}
	return c.Replicas
}
