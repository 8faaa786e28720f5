package testbed

import (
	"context"
	"errors"
	"io"
	"sync"

	"github.com/nats-io/nats-server/v2/server"
)

func (c *Cluster) isStandalone() bool { return c.cfg.Standalone && !c.isGrown.Load() }

func (c *Cluster) listActivePeers() []*Peer {
	if c.isStandalone() {
		return c.peers[:1]
	}
	return c.peers
}

// Grow stops the standalone server, and calls start concurrently on the machine of each server, with its options. start
// must leave a clustered store in the directory. Grow then closes what was started, so that [Cluster.Resume] can follow.
// It can be repeated after an error.
func (c *Cluster) Grow(ctx context.Context, start func(context.Context, *server.Options) (io.Closer, error)) error {
	if err := c.Stop(); err != nil {
		return err
	}
	c.isGrown.Store(true)
	return c.Prepare(ctx, start)
}

// RunOnMachine calls run with the network and the options of a stopped server, so that another one can take its place.
func (p *Peer) RunOnMachine(run func(*server.Options)) {
	defer p.enterMachine()()
	run(p.buildOptions())
}

// Prepare is like [Cluster.Grow] for a cluster whose servers are stopped. It can fill their directories, for example.
func (c *Cluster) Prepare(ctx context.Context, start func(context.Context, *server.Options) (io.Closer, error)) error {
	started := make([]io.Closer, len(c.peers))
	errs := make([]error, len(c.peers))
	var starting sync.WaitGroup
	for i, p := range c.peers {
		starting.Go(func() {
			p.RunOnMachine(func(options *server.Options) { started[i], errs[i] = start(ctx, options) })
		})
	}
	starting.Wait()
	for i := range c.peers {
		if errs[i] == nil {
			errs[i] = started[i].Close()
		}
	}
	return errors.Join(errs...)
}
