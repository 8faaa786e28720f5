package staging

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/embedded/internal/instance"
	"github.com/catga/catga-go/embedded/internal/monitor"
	"github.com/catga/catga-go/embedded/internal/restore"
	"github.com/catga/catga-go/internal/natsio"
)

// minCopyAttempts is how often a copier tries before it gives up, however long each attempt takes.
const minCopyAttempts = 4

// copier loads the streams of a standalone server or of a backup into a staged cluster.
type copier struct {
	*staged
	to       jetstream.JetStream
	loader   *restore.Loader
	attempts int
	failing  time.Duration
	isForced bool // The copier has lowered the quorum.
}

func (g *staged) newCopier(source restore.Source) (*copier, error) {
	nc, err := g.inst.Connect()
	if err != nil {
		return nil, err
	}
	c := &copier{staged: g}
	c.to, _ = jetstream.New(nc) // Only options can make it fail.
	c.loader = restore.NewLoader(source, restore.Target{
		Conn: nc, System: g.sys, Servers: g.inst.Spec.Servers, Check: g.checkHealth, Report: g.logProgress,
	})
	return c, nil
}

func (c *copier) close() { c.to.Conn().Close() }

// logProgress logs each step, and periodically how far it is.
func (w *waitLog) logProgress(p restore.Progress) {
	percent := 100 * p.Bytes / max(p.Total, 1)
	if p.Step != w.step {
		w.step = p.Step
		w.log.Debug("loading the data", "step", p.Step, "percent", percent)
	}
	w.waiter.Report(func() string { return fmt.Sprintf("%d%% of %d MiB, %s", percent, (p.Total+1<<20-1)>>20, p.Step) })
}

// copyError means that the copy keeps failing although all servers are up.
type copyError struct {
	attempts int
	last     error
}

func (e *copyError) Error() string {
	return fmt.Sprintf("after %d attempts: %v: check MaxStore, MaxPayload and the free space on all servers", e.attempts, e.last)
}

func (e *copyError) Unwrap() error { return e.last }

// attempt continues the copy once. If it returns false and no error, the caller checks the servers and calls it again.
func (c *copier) attempt(ctx context.Context, peers survey) (isDone bool, _ error) {
	began := time.Now()
	err := c.copyStreams(ctx, peers)
	if err == nil {
		return true, nil
	}
	if err := c.pause(ctx, err.Error()); err != nil {
		return false, err
	}
	c.attempts++
	// The cap keeps a long transfer from using up the time that an election needs.
	c.failing += min(time.Since(began), restore.StallTimeout/minCopyAttempts)
	switch {
	case c.failing < restore.StallTimeout:
		return false, nil
	case !c.isForced && c.inst.Metadata().Leader == "":
		return false, c.forceQuorum(len(peers)/2 + 1)
	}
	return false, &copyError{c.attempts, err}
}

// forceQuorum lets the running servers elect a leader although those of earlier attempts still count as voters. That loses
// nothing, because the copy overwrites the cluster. The next attempts show whether it has worked.
func (c *copier) forceQuorum(quorum int) error {
	c.isForced = true
	c.failing = 0
	request := monitor.NewRescueRequest(quorum)
	return c.sys.PublishRequest(request.Subject, c.sys.NewInbox(), request.Data)
}

func (c *copier) copyStreams(ctx context.Context, peers survey) error {
	if err := c.removeLeftovers(ctx); err != nil {
		return fmt.Errorf("prepare the cluster: %w", err)
	}
	if err := c.removeFormerPeers(ctx, peers); err != nil {
		return err
	}
	err := c.loader.Attempt(ctx)
	if errors.Is(err, restore.ErrIncomplete) {
		c.loader.Forget()
	}
	return err
}

// removeLeftovers deletes the streams that this process has not copied completely. Even a complete one can be outdated,
// because the standalone server may have run since, or a newer backup may have appeared.
func (c *copier) removeLeftovers(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
	defer cancel()
	var leftovers []string
	list := c.to.StreamNames(limited)
	for name := range list.Name() {
		if !c.loader.HasLoaded(name) {
			leftovers = append(leftovers, name)
		}
	}
	if err := list.Err(); err != nil {
		return err
	}
	for _, name := range leftovers {
		err := natsio.Retry(ctx, c.to.Conn(), func(ctx context.Context) error { return c.to.DeleteStream(ctx, name) })
		if err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
			return err
		}
	}
	return nil
}

// removeFormerPeers removes the servers of earlier attempts whose directories have been emptied, and which have returned
// with new names. They would count toward the quorum forever. It fails until the leader reports none.
func (c *copier) removeFormerPeers(ctx context.Context, peers survey) error {
	leaders := monitor.Collect[server.JSInfo](ctx, c.sys, monitor.Ping("JSZ"), server.JSzOptions{LeaderOnly: true}, 1)
	if len(leaders) == 0 || leaders[0].Data.Meta == nil {
		return instance.ErrNoLeader
	}
	meta := leaders[0].Data.Meta
	for _, voter := range meta.Replicas {
		// A leader that has just started may not know the name of a live server yet.
		if !slices.Contains(peers.listNames(), voter.Name) && meta.Size > len(peers) && !voter.Current {
			request, _ := json.Marshal(server.JSApiMetaServerRemoveRequest{Peer: voter.Peer}) // It is a plain struct.
			_, err := c.sys.Request(server.JSApiRemoveServer, request, natsio.RequestTimeout)
			return cmp.Or(err, fmt.Errorf("removing the former server %s", voter.Name))
		}
	}
	if meta.Size != len(peers) {
		return fmt.Errorf("the cluster has %d voting members instead of %d", meta.Size, len(peers))
	}
	return nil
}
