package instance

import (
	"context"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/embedded/internal/monitor"
	"github.com/catga/catga-go/embedded/internal/natsimpl"
	"github.com/catga/catga-go/embedded/internal/natsimpl/natsraft"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/wire"
)

// When all copies of a service stop together, the slowest node still needs a quorum for its last acknowledgments. A stopping
// server therefore lingers while some node is leaving and a quorum depends on this server.
//
// A server announces its stop before it surveys its peers, and a route keeps the order of messages. Of two servers that stop
// together, at least one therefore counts the other as gone.

const (
	// lingerLimit leaves the rest of StopTimeout to the shutdown.
	lingerLimit = 7 * time.Second
	// lingerInterval is the delay between two checks.
	lingerInterval = 50 * time.Millisecond
	// lingerReplyTimeout is when a silent node or server is no longer a reason to stay.
	lingerReplyTimeout = time.Second
)

// stopWatcher knows which servers have announced their stop.
type stopWatcher struct {
	sys           *nats.Conn
	announcements *nats.Subscription
	isStopping    map[string]bool // by the ID that nats-server gives each process
}

// WatchStops lets a clustered server linger when it stops. Call it at most once.
func (i *Instance) WatchStops(ctx context.Context) error {
	sys, err := i.ConnectSystem(ctx)
	if err != nil {
		return err
	}
	announcements, err := sys.SubscribeSync(wire.ServerStopping)
	if err != nil {
		sys.Close()
		return err
	}

	i.stops = &stopWatcher{sys: sys, announcements: announcements, isStopping: map[string]bool{}}
	return nil
}

// linger checks its two conditions concurrently, so that a slow answer about one does not delay a stop that the other allows.
func (i *Instance) linger() {
	if i.stops == nil {
		return
	}
	defer i.stops.sys.Close()
	_ = i.stops.sys.Publish(wire.ServerStopping, []byte(i.NATS.ID())) // Otherwise the peers count this server until it is gone.
	if !i.isServing.Load() {
		return
	}
	nc, err := i.Connect()
	if err != nil {
		return
	}
	defer nc.Close()

	ctx, cancel := context.WithTimeout(i.stopped, lingerLimit)
	var checks sync.WaitGroup
	for _, holds := range []func() bool{
		func() bool { return i.hasLeavingNode(ctx, nc) },
		func() bool { return i.holdsQuorum(ctx) },
	} {
		checks.Go(func() {
			defer cancel()
			for ctx.Err() == nil && holds() {
				natsio.Sleep(ctx, lingerInterval)
			}
		})
	}
	checks.Wait()
	cancel()
}

// hasLeavingNode asks the nodes instead of reading their records, which needs no leader and leaves out the dead.
func (i *Instance) hasLeavingNode(ctx context.Context, nc *nats.Conn) bool {
	streams, _ := i.ListStreams(server.JSzOptions{}) // Without JetStream, the server is of no use to a node.
	clusters := map[wire.Cluster]bool{}
	for name := range streams {
		if cluster, _, ok := wire.ParseStream(name); ok {
			clusters[cluster] = true
		}
	}

	for cluster := range clusters {
		attempt, cancel := context.WithTimeout(ctx, lingerReplyTimeout)
		_, err := nc.RequestWithContext(attempt, cluster.LeavingProbe(), nil)
		cancel()
		if err == nil {
			return true
		}
	}
	return false
}

// holdsQuorum reports whether a Raft group has a quorum now, and would have none without the stopping servers.
func (i *Instance) holdsQuorum(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, lingerReplyTimeout)
	defer cancel()
	reports := monitor.Collect[server.RaftzStatus](ctx, i.stops.sys, monitor.Ping("RAFTZ"), nil, i.CountServers())
	i.stops.readAnnouncements()

	stays := map[string]bool{}
	for _, r := range reports {
		raftID := r.Data[server.DEFAULT_SYSTEM_ACCOUNT][natsimpl.MetaGroup].ID
		stays[raftID] = !i.stops.isStopping[r.Server.ID]
	}
	for _, group := range natsraft.ListGroups(i.NATS) {
		if needsStoppingServers(group, stays) {
			return true
		}
	}
	return false
}

func (w *stopWatcher) readAnnouncements() {
	for {
		m, err := w.announcements.NextMsg(0)
		if err != nil {
			return
		}
		w.isStopping[string(m.Data)] = true
	}
}

// needsStoppingServers judges a group on a stopping server. stays has an entry for each running server, by Raft ID.
func needsStoppingServers(group server.RaftzGroup, stays map[string]bool) bool {
	running := 1
	staying := 0
	for id := range group.Peers {
		if _, isRunning := stays[id]; isRunning {
			running++
		}
		if stays[id] {
			staying++
		}
	}
	return staying < group.QuorumNeeded && group.QuorumNeeded <= running
}
