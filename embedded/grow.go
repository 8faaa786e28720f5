package embedded

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/embedded/internal/durable"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/wire"
)

// A clustered nats-server deletes the streams of a standalone one, so Cluster.Grow copies them before the usual start:
//
//  1. All servers form the cluster, closed to clients, because a node would recreate the streams that are still missing.
//     The server with the data is the source, and joins from a staging directory. The others are receivers.
//  2. The source runs its standalone server read-only, and restores a snapshot of each stream in the cluster.
//  3. When all replicas are complete and synced, the source commits by rewriting its marker.
//  4. The source replaces its store with the staged one and starts as usual. The receivers see that, and do the same.
//
// Until the commit, the standalone store is the only valid copy, and the next start discards whatever the cluster holds.
// After the commit, openDir completes the replacement.

const (
	// growPollInterval is the delay between two surveys of the servers.
	growPollInterval = 200 * time.Millisecond
	// headerAllowance lets a restore accept a message of the maximum size to which the server has added headers.
	headerAllowance = 64 << 10
	// refusalDelay is how long a server stays after it has found a conflict, so that the others find it too.
	refusalDelay = 2 * time.Second
)

// grow returns once the directory can start as a clustered server.
func grow(ctx context.Context, set settings) error {
	found, err := identifyDir(set.Dir)
	if err != nil {
		return err
	}
	switch chooseRole(found.Mode, hasStreams(set.Dir)) {
	case roleSource:
		return growAsSource(ctx, set)
	case roleReceiver:
		return growAsReceiver(ctx, set)
	}
	return nil
}

func growAsSource(ctx context.Context, set settings) (err error) {
	original, err := startInstance(ctx, set.forOriginal())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, original.stop()) }() // It holds the lock of the directory.
	staged := set.forRole(roleSource)
	staged.Dir = filepath.Join(set.Dir, stagingDir)
	staged.Name = cmp.Or(set.Name, original.dir.marker.Server)
	if earlier, err := readMarker(staged.Dir); err != nil || earlier.Server != staged.Name || earlier.Cluster != set.Cluster.Name {
		original.dir.removeStaging() // An attempt with a mistyped name must not bind the directory to it.
	}
	g, err := joinGrowth(ctx, staged)
	if err != nil {
		return err
	}
	g.log.Info("copying the standalone server's data to the cluster", "dir", set.Dir)
	err = g.copyFrom(ctx, original)
	if err := errors.Join(err, g.close()); err != nil {
		return err
	}
	g.log.Info("all streams are replicated")
	if err := original.dir.writeMarker(g.inst.dir.marker.withMode(modeGrown)); err != nil {
		return err
	}
	g.log.Info("the cluster has replaced the standalone server")
	return nil
}

func growAsReceiver(ctx context.Context, set settings) (err error) {
	g, err := joinGrowth(ctx, set.forRole(roleReceiver))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, g.close()) }()
	peers, err := g.awaitPeers(ctx, judgeAsReceiver)
	if err != nil {
		return err
	}
	if peers.haveData() {
		g.log.Info("the cluster has its data")
	} else {
		g.log.Warn("Cluster.Grow is set, but no server has data, so the cluster starts empty: check Dir if you expected data")
	}
	return g.inst.dir.writeMarker(g.inst.dir.marker.withMode(modeCluster))
}

// forOriginal returns the settings of the standalone server that the source copies from.
func (s settings) forOriginal() settings {
	return settings{role: roleSource, Config: Config{
		Dir:              s.Dir,
		MaxMemory:        s.MaxMemory,
		EncryptionKey:    s.EncryptionKey,
		OldEncryptionKey: s.OldEncryptionKey,
		AcceptLoss:       s.AcceptLoss,
		// A full server stores nothing. Otherwise a delayed message that became due during a snapshot would move past its
		// end and be lost. There is no Log, because the server would report that it is full.
		MaxStore: 1,
	}}
}

// forRole returns the settings of a clustered server that no other process can use. Routes need a client listener.
func (s settings) forRole(r role) settings {
	s.role = r
	s.host = "127.0.0.1"
	s.port = 0
	s.Token = rand.Text()
	s.Users = nil
	s.TLS = nil
	s.Monitor = "" // A probe must not find the server healthy yet.
	s.MaxPayload = min(max(s.MaxPayload, server.MAX_PAYLOAD_SIZE)+headerAllowance, maxMaxPayload)
	s.warnings = nil // The usual start logs them.
	return s
}

// growth is a server's part in a cluster that is growing.
type growth struct {
	inst       *instance
	sys        *nats.Conn // to the system account
	log        *slog.Logger
	lastLogged time.Time
}

// joinGrowth starts the server. It does not wait for JetStream, which an interrupted copy can leave unhealthy.
func joinGrowth(ctx context.Context, set settings) (*growth, error) {
	inst, err := launchInstance(ctx, set)
	if err != nil {
		return nil, err
	}
	g := &growth{inst: inst, log: logOrStderr(set.Log).With("server", inst.srv.Name()), lastLogged: time.Now()}
	if g.sys, err = inst.connectSystem(ctx); err == nil {
		_, err = g.sys.Subscribe(wire.GrowthSync(inst.srv.Name()), g.handleSync)
	}
	if err != nil {
		return nil, errors.Join(explainConnectError(ctx, err), g.close())
	}
	return g, nil
}

func (g *growth) close() error {
	g.sys.Close()
	return g.inst.stop()
}

// handleSync syncs the store to disk, and responds with the error if there is one. Restored messages bypass the Raft
// log, which is what makes other writes durable.
func (g *growth) handleSync(request *nats.Msg) {
	g.log.Info("syncing the replicas to disk")
	var response []byte
	if err := durable.SyncTree(filepath.Join(g.inst.dir.path, storeDir)); err != nil {
		response = []byte(err.Error())
	}
	_ = request.Respond(response) // The source times out.
}

// awaitPeers surveys the servers until judge gives no reason to wait.
func (g *growth) awaitPeers(ctx context.Context, judge func(survey, int) (string, error)) (survey, error) {
	for {
		peers := g.inst.surveyPeers(ctx, g.sys)
		reason, err := judge(peers, g.inst.set.Cluster.Servers)
		if err != nil {
			natsio.Sleep(ctx, refusalDelay)
			return nil, err
		}
		if reason == "" {
			return peers, nil
		}
		if err := g.pause(ctx, reason); err != nil {
			return nil, err
		}
	}
}

// pause waits for one poll interval, and periodically logs the reason.
func (g *growth) pause(ctx context.Context, reason string) error {
	if err := g.inst.log.takeFatalError(); err != nil {
		return g.inst.set.explainStartError(err)
	}
	if !natsio.Sleep(ctx, growPollInterval) {
		return notReadyError(ctx, g.explainWait(reason))
	}
	if time.Since(g.lastLogged) >= waitLogInterval {
		g.lastLogged = time.Now()
		g.log.Warn("the cluster is still growing", "why", g.explainWait(reason))
	}
	return nil
}

// explainWait adds the servers that are missing to a reason.
func (g *growth) explainWait(reason string) string {
	routed := g.inst.srv.NumRemotes()
	if routed+1 >= g.inst.set.Cluster.Servers {
		return reason
	}
	return fmt.Sprintf("%s: %s%s", reason, g.inst.set.diagnosePeers(routed), g.inst.log.describePeerError())
}

// checkGrowingPeers returns why a server that is starting as usual must wait for a growth, or "".
func (i *instance) checkGrowingPeers(ctx context.Context) (reason string, _ error) {
	if !i.startedEmpty && !i.set.Cluster.Grow {
		return "", nil
	}
	sys, err := i.connectSystem(ctx)
	if err != nil {
		return err.Error(), nil
	}
	defer sys.Close()
	reason, err = judgeAsMember(i.surveyPeers(ctx, sys), i.startedEmpty)
	if err != nil {
		// The cluster may have formed. Without the marker, a restart while the source is down would serve it empty.
		err = errors.Join(err, i.dir.writeMarker(i.dir.marker.withMode(modeGrowing)))
	}
	return reason, err
}
