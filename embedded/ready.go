package embedded

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/wire"
)

const (
	readyTick = 5 * time.Millisecond
	// unhealthyTimeout is how long a standalone server may be unhealthy after it has started. Recovery is complete by
	// then, so waiting longer would not help.
	unhealthyTimeout = time.Second
	// routesTimeout keeps a peer that is failing from delaying the start. nats-server dials a route once per second.
	routesTimeout = 10 * time.Second
)

// awaitReady waits until JetStream accepts writes.
func (i *instance) awaitReady(ctx context.Context, set settings) error {
	if err := errors.Join(i.restrictToMemory(), i.importServices()); err != nil {
		return err
	}
	wait := i.awaitHealthy
	if set.Cluster.isEnabled() {
		wait = i.awaitCluster
	}
	if err := wait(ctx, set); err != nil {
		return err
	}
	if set.Cluster.isEnabled() && i.startedEmpty {
		i.awaitIdentity(ctx)
	}
	if set.listen {
		i.url = i.clientURL(set)
	}
	return nil
}

// awaitHealthy waits until a standalone server passes its health check, which is the only place where nats-server
// reports streams that it failed to recover.
func (i *instance) awaitHealthy(ctx context.Context, set settings) error {
	tick := time.NewTicker(readyTick)
	defer tick.Stop()
	end := time.NewTimer(unhealthyTimeout)
	defer end.Stop()
	for {
		missing := healthProblems(i.srv.Healthz(&server.HealthzOptions{Details: true}))
		if missing == "" {
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return notReadyError(ctx, missing)
		case <-end.C:
			return &detailedError{sentinel: ErrNotReady, text: fmt.Sprintf(
				"JetStream is not ready: %s: set EncryptionKey if the directory %s is encrypted, "+
					"restore it from a backup, or move the stream's directory away to start without it",
				missing, set.Dir)}
		}
	}
}

// awaitCluster waits until the cluster accepts writes and this server has caught up, and periodically logs what it is
// waiting for. It has no timeout of its own, because machines can start hours apart.
func (i *instance) awaitCluster(ctx context.Context, set settings) error {
	tick := time.NewTicker(10 * readyTick)
	defer tick.Stop()
	logTick := time.NewTicker(waitLogInterval)
	defer logTick.Stop()
	began := time.Now()
	wasShort := false // of storage, at the last log tick
	for {
		reason, err := i.checkCluster(ctx)
		if err != nil || reason == "" {
			return err
		}
		select {
		case <-tick.C:
		case err := <-i.log.fatal:
			return set.explainStartError(err)
		case <-logTick.C:
			// While the server catches up, a later change to the stream can still resolve this.
			isShort := strings.Contains(reason, insufficientStorageText)
			if isShort && wasShort {
				return i.explainInsufficientStorage(reason)
			}
			wasShort = isShort
			arePeersUp := i.srv.NumRemotes()+1 >= set.Cluster.Servers
			if !arePeersUp || time.Since(began) > usualStartTime {
				logOrStderr(set.Log).Warn("JetStream is not ready", "server", i.srv.Name(), "why", i.explainNotReady(set, reason))
			}
		case <-ctx.Done():
			return notReadyError(ctx, i.explainNotReady(set, reason))
		}
	}
}

// checkCluster returns why Start cannot return yet, or "".
func (i *instance) checkCluster(ctx context.Context) (reason string, _ error) {
	if reason := i.notReadyReason(); reason != "" {
		return reason, i.checkStalemate()
	}
	if i.lacksRoutes() && !i.hasDoubtLasted("routes", routesTimeout) {
		return "the routes for the messages of clients are not connected yet", nil
	}
	if reason, err := i.confirmAfterStart(ctx); err != nil || reason != "" {
		return reason, err
	}
	if reason, err := i.checkStagedPeers(ctx); err != nil || reason != "" {
		return reason, err
	}
	return i.probeWrite(ctx), nil
}

// lacksRoutes reports whether a peer is connected only in part. Raft and the JetStream API have a route of their own, so they
// can work while the messages of clients do not reach that peer yet.
func (i *instance) lacksRoutes() bool {
	return i.srv.NumRoutes() < i.srv.NumRemotes()*(server.DEFAULT_ROUTE_POOL_SIZE+1)
}

// notReadyReason returns why this server cannot accept writes yet, or "" if it can.
func (i *instance) notReadyReason() string {
	info, err := i.srv.Jsz(nil)
	switch {
	case err != nil:
		return err.Error()
	case info.Meta == nil || info.Meta.Leader == "":
		return "no leader"
	case len(info.Meta.Replicas) >= info.Meta.Size: // Replicas excludes this server, so Size must be larger.
		return "this server is not a voting member of the cluster yet. " +
			"If it was removed in the last five minutes, wait, or start it with a new Name and an empty Dir"
	}
	return healthProblems(i.srv.Healthz(&server.HealthzOptions{Details: true}))
}

// probeWrite creates and deletes a stream, and returns why that failed, or "". Only a write proves that this server
// reaches the leader and that there is a quorum. The timeout is short because an election can drop a request.
func (i *instance) probeWrite(ctx context.Context) string {
	nc, err := nats.Connect("", i.inProcessOption())
	if err != nil {
		return err.Error()
	}
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		return err.Error()
	}
	ctx, cancel := context.WithTimeoutCause(ctx, probeTimeout, errNoLeader)
	defer cancel()
	name, subject := wire.ReadinessProbe(i.srv.Name())
	_, err = js.CreateStream(ctx, jetstream.StreamConfig{
		Name: name, Subjects: []string{subject},
		Storage: jetstream.MemoryStorage,
	})
	if err == nil {
		err = js.DeleteStream(ctx, name)
	}
	if errors.Is(err, context.DeadlineExceeded) {
		err = context.Cause(ctx)
	}
	if err != nil {
		return fmt.Sprintf("a stream cannot be created yet: %v", err)
	}
	return ""
}

// probeTimeout bounds the two requests of probeWrite together.
const probeTimeout = 2 * time.Second

var errNoLeader = fmt.Errorf("the leader of the cluster has not answered for %v", probeTimeout)

// explainNotReady adds the state of the peers to a reason, unless the cluster already has a leader.
func (i *instance) explainNotReady(set settings, reason string) string {
	var routed []string
	if routes, err := i.srv.Routez(nil); err == nil {
		for _, r := range routes.Routes {
			routed = append(routed, r.RemoteName)
		}
	}
	routed = slices.Compact(slices.Sorted(slices.Values(routed)))
	if info, err := i.srv.Jsz(nil); err == nil && info.Meta != nil && info.Meta.Leader != "" {
		return reason
	}
	return reason + ": " + set.diagnosePeers(len(routed)) + i.log.describePeerError() + i.describeLostQuorum(routed)
}

// waitLogInterval is how often a server logs that it is waiting for its peers.
const waitLogInterval = 5 * time.Second

// usualStartTime is how long a start in a complete cluster may take without a warning. It allows for two elections.
const usualStartTime = 19 * time.Second

// healthProblems returns the errors of a health check, or "" if there are none.
func healthProblems(h *server.HealthStatus) string {
	var missing []string
	for _, e := range h.Errors {
		// nats-server prefixes the directory of a deleted stream with a dot until it has removed it.
		if e.Type == server.HealthzErrorStream && strings.HasPrefix(e.Stream, ".") {
			continue
		}
		missing = append(missing, e.Error)
	}
	return strings.Join(missing, "; ")
}

// restrictToMemory forbids file storage on a server without a directory. It must be called again after a reload of the
// options, which resets the account limits.
func (i *instance) restrictToMemory() error {
	if i.dir != nil {
		return nil
	}
	if err := i.srv.GlobalAccount().UpdateJetStreamLimits(memoryOnlyLimits()); err != nil {
		return &detailedError{sentinel: ErrFailed, text: err.Error(), causes: []error{err}}
	}
	return nil
}

// memoryOnlyLimits returns account limits that allow no file storage.
func memoryOnlyLimits() map[string]server.JetStreamAccountLimits {
	return map[string]server.JetStreamAccountLimits{"": {
		MaxMemory: -1, MaxStore: 0, MaxStreams: -1, MaxConsumers: -1, MaxAckPending: -1,
		MemoryMaxStreamBytes: -1, StoreMaxStreamBytes: -1,
	}}
}
