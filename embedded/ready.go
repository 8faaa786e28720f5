package embedded

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/wire"
)

const (
	readyTick = 5 * time.Millisecond
	// unhealthyWait is how long a single server may be unhealthy after its start. It has recovered all
	// streams by then, so more time would not help.
	unhealthyWait = time.Second
)

// ready waits until JetStream accepts writes.
func (i *instance) ready(ctx context.Context, set settings) error {
	if err := i.log.failed(); err != nil {
		return set.startError(err)
	}
	if err := i.limit(); err != nil {
		return err
	}
	wait := i.healthy
	if set.Cluster.on() {
		wait = i.agreed
	}
	if err := wait(ctx, set); err != nil {
		return err
	}
	if set.listen {
		i.url = i.clientURL(set)
	}
	return nil
}

// healthy waits until a single server is healthy. Only this check of nats-server reports streams that
// were not recovered.
func (i *instance) healthy(ctx context.Context, set settings) error {
	tick := time.NewTicker(readyTick)
	defer tick.Stop()
	end := time.NewTimer(unhealthyWait)
	defer end.Stop()
	for {
		missing := unhealthy(i.srv.Healthz(&server.HealthzOptions{Details: true}))
		if missing == "" {
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return notReady(ctx, missing)
		case <-end.C:
			return &fault{is: ErrNotReady, text: fmt.Sprintf(
				"JetStream is not ready: %s: set EncryptionKey if the directory %s is encrypted, restore it from a backup, or move the folder of the stream away to start without it",
				missing, set.Dir)}
		}
	}
}

// agreed waits until the cluster accepts writes and this server has caught up. Without a deadline it
// waits forever: machines can start hours apart. Every 5 s it logs what it waits for.
func (i *instance) agreed(ctx context.Context, set settings) error {
	tick := time.NewTicker(10 * readyTick)
	defer tick.Stop()
	say := time.NewTicker(sayEvery)
	defer say.Stop()
	for {
		what := i.pending()
		if what == "" {
			if what = i.probe(ctx); what == "" {
				return nil
			}
		}
		select {
		case <-tick.C:
		case err := <-i.log.fatal:
			return set.startError(err)
		case <-say.C:
			loud(set.Log).Warn("JetStream is not ready", "server", i.srv.Name(), "why", i.explain(set, what))
		case <-ctx.Done():
			return notReady(ctx, i.explain(set, what))
		}
	}
}

// pending returns what is missing before the cluster accepts writes.
func (i *instance) pending() string {
	info, err := i.srv.Jsz(nil)
	switch {
	case err != nil:
		return err.Error()
	case info.Meta == nil || info.Meta.Leader == "":
		return "no leader"
	case len(info.Meta.Replicas) >= info.Meta.Size: // the others, and all who vote
		return "the cluster does not count this server yet. If it was removed in the last five minutes, wait, or start it with a new Name and an empty Dir"
	}
	return unhealthy(i.srv.Healthz(&server.HealthzOptions{Details: true}))
}

// probe creates a stream and deletes it. Only a write shows that this server reaches the leader and
// that a majority agrees. An election can lose a request, so each one has a short limit.
func (i *instance) probe(ctx context.Context) string {
	nc, err := nats.Connect("", i.inProcess())
	if err != nil {
		return err.Error()
	}
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		return err.Error()
	}
	ctx, cancel := context.WithTimeoutCause(ctx, probeLimit, errNoLeader)
	defer cancel()
	name, subject := wire.ReadinessProbe(i.srv.Name())
	_, err = js.CreateStream(ctx, jetstream.StreamConfig{Name: name, Subjects: []string{subject}, Storage: jetstream.MemoryStorage})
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

// probeLimit bounds the two requests of a probe.
const probeLimit = 2 * time.Second

var errNoLeader = fmt.Errorf("the leader of the cluster has not answered for %v", probeLimit)

// wait waits for d, or returns the error of ctx.
func wait(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// explain adds which servers are missing.
func (i *instance) explain(set settings, what string) string {
	routed := map[string]bool{}
	if routes, err := i.srv.Routez(nil); err == nil {
		for _, r := range routes.Routes {
			routed[r.RemoteID] = true
		}
	}
	if info, err := i.srv.Jsz(nil); err == nil && info.Meta != nil && info.Meta.Leader != "" {
		return what
	}
	return what + ": " + set.missing(len(routed)) + i.log.aboutPeers()
}

// sayEvery is how often a server logs that it waits for others.
const sayEvery = 5 * time.Second

// unhealthy returns the problems of a server, or nothing.
func unhealthy(h *server.HealthStatus) string {
	var missing []string
	for _, e := range h.Errors {
		// The folder of a deleted stream begins with a dot until nats-server has removed it.
		if e.Type == server.HealthzErrorStream && strings.HasPrefix(e.Stream, ".") {
			continue
		}
		missing = append(missing, e.Error)
	}
	return strings.Join(missing, "; ")
}

// limit allows a server without a directory no stream on disk. nats-server forgets that when it reloads its options.
func (i *instance) limit() error {
	if i.dir != nil {
		return nil
	}
	if err := i.srv.GlobalAccount().UpdateJetStreamLimits(memoryOnly()); err != nil {
		return &fault{is: ErrFailed, text: err.Error(), errs: []error{err}}
	}
	return nil
}

// memoryOnly returns account limits that allow no stream on disk.
func memoryOnly() map[string]server.JetStreamAccountLimits {
	return map[string]server.JetStreamAccountLimits{"": {
		MaxMemory: -1, MaxStore: 0, MaxStreams: -1, MaxConsumers: -1, MaxAckPending: -1,
		MemoryMaxStreamBytes: -1, StoreMaxStreamBytes: -1,
	}}
}
