package embedded

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
)

// Cluster.Grow and Config.RestoreFrom fill a cluster before its usual start. The servers first run staged: closed to clients,
// because a node would recreate the streams that are still missing. One of them loads the data, from its standalone store
// (grow.go) or from a backup (restore.go), and commits when all replicas are complete and synced. All then start as usual.

const (
	// stagingPollInterval is the delay between two surveys of the servers.
	stagingPollInterval = 200 * time.Millisecond
	// headerAllowance lets a restore accept a message of the maximum size to which the server has added headers.
	headerAllowance = 64 << 10
	// refusalDelay is how long a server stays after it has found a conflict, so that the others find it too.
	refusalDelay = 2 * time.Second
)

// fillDir returns once the directory can start as usual.
func fillDir(ctx context.Context, set settings) error {
	if !set.mayBeFilled() {
		return nil
	}
	if !set.Cluster.isEnabled() {
		return restoreStandalone(ctx, set)
	}
	found, err := identifyDir(set.Dir)
	if err != nil {
		return err
	}
	switch role := chooseRole(found.Mode, hasStreams(set.Dir)); {
	case role == roleSource && set.Cluster.Grow:
		return growAsSource(ctx, set)
	case role == roleReceiver:
		return receiveData(ctx, set)
	}
	return nil
}

func (s settings) mayBeFilled() bool { return s.Cluster.Grow || s.RestoreFrom != "" }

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

// staging is a server's part in a cluster that is being filled.
type staging struct {
	inst *instance
	sys  *nats.Conn // to the system account
	*waitLog
}

// joinStaging starts the server. It does not wait for JetStream, which an interrupted copy can leave unhealthy.
func joinStaging(ctx context.Context, set settings) (*staging, error) {
	inst, err := launchInstance(ctx, set)
	if err != nil {
		return nil, err
	}
	g := &staging{inst: inst, waitLog: newWaitLog(set, inst.srv.Name())}
	if g.sys, err = inst.connectSystem(ctx); err == nil {
		err = inst.subscribeToSyncs(ctx, g.sys, func() { g.log.Info("syncing the replicas to disk") })
	}
	if err != nil {
		return nil, errors.Join(explainConnectError(ctx, err), g.close())
	}
	return g, nil
}

func (g *staging) close() error {
	g.inst.stopWatchers()
	g.inst.watchers.Wait()
	g.sys.Close()
	return g.inst.stop()
}

// refuse returns err once the other servers have had the time to find it too.
func (g *staging) refuse(ctx context.Context, err error) error {
	natsio.Sleep(ctx, refusalDelay)
	return err
}

// pause waits for one poll interval, and periodically logs the reason.
func (g *staging) pause(ctx context.Context, reason string) error {
	if err := g.inst.log.takeFatalError(); err != nil {
		return g.inst.set.explainStartError(err)
	}
	if !natsio.Sleep(ctx, stagingPollInterval) {
		return notReadyError(ctx, g.explainWait(reason))
	}
	g.logPeriodically(func() string { return g.explainWait(reason) })
	return nil
}

// explainWait adds the servers that are missing to a reason.
func (g *staging) explainWait(reason string) string {
	routed := g.inst.srv.NumRemotes()
	if routed+1 >= g.inst.set.Cluster.Servers {
		return reason
	}
	return fmt.Sprintf("%s: %s%s", reason, g.inst.set.diagnosePeers(routed), g.inst.log.describePeerError())
}

// waitLog reports what a server that is not filled yet is waiting for.
type waitLog struct {
	log        *slog.Logger
	message    string
	step       string // of the latest progress report
	lastLogged time.Time
}

func newWaitLog(set settings, name string) *waitLog {
	w := &waitLog{log: logOrStderr(set.Log).With("server", name), message: "JetStream is not ready", lastLogged: time.Now()}
	if set.RestoreFrom == "" {
		w.message = "the cluster is still growing"
	}
	return w
}

func (w *waitLog) logPeriodically(explain func() string) {
	if time.Since(w.lastLogged) >= waitLogInterval {
		w.lastLogged = time.Now()
		w.log.Warn(w.message, "why", explain())
	}
}

// checkStagedPeers returns why a server that is starting as usual must wait for staged ones, or "".
func (i *instance) checkStagedPeers(ctx context.Context) (reason string, _ error) {
	if !i.startedEmpty && !i.set.mayBeFilled() {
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
