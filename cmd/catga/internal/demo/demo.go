// Package demo runs a small local cluster: a NATS server in this process, nodes in child processes, and a sender that
// numbers its messages. The nodes can be killed, suspended and restarted while a ledger verifies that no message is
// lost.
package demo

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/dashboard"
	"github.com/catga/catga-go/embedded"
)

// The load is chosen so that two nodes can keep up and one cannot.
const (
	handlerSlots  = 16                     // per node
	renderTime    = 240 * time.Millisecond // per tile
	batchSize     = 6
	batchInterval = 50 * time.Millisecond // 120 tiles per second
)

// Tile is the demo's message: a piece of an image for a node to render.
type Tile struct{ N int }

// Kind implements cluster.Message.
func (Tile) Kind() string { return "tile.render" }

// Demo is a running demo cluster. It implements dashboard.Demo.
type Demo struct {
	srv     *embedded.Server
	node    *cluster.Node // observes and sends
	ledger  *ledger
	cancel  context.CancelFunc // stops the sender
	sending sync.WaitGroup

	mu        sync.Mutex
	processes map[string]*process
}

// Start starts a cluster with the given nodes. They exit on Close, or when this process exits.
func Start(ctx context.Context, names ...string) (d *Demo, err error) {
	srv, err := embedded.Start(ctx, embedded.Config{Addr: "127.0.0.1:0", Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		return nil, fmt.Errorf("start the NATS server of the demo: %w", err)
	}
	d = &Demo{srv: srv, processes: map[string]*process{}}
	defer func() {
		if err != nil {
			d.Close()
		}
	}()
	if d.node, err = cluster.New(srv.Conn(), cluster.Config{Cluster: "demo", Log: slog.New(slog.DiscardHandler)}); err != nil {
		return nil, err
	}
	if err = d.node.Observe(ctx); err != nil {
		return nil, err
	}
	d.ledger = newLedger(srv.Conn())
	var starting sync.WaitGroup
	failed := make([]error, len(names))
	for i, name := range names {
		starting.Go(func() { failed[i] = d.Start(ctx, name) })
	}
	starting.Wait()
	if err = errors.Join(failed...); err != nil {
		return nil, err
	}
	if err = d.node.Wait(ctx, func(v cluster.View) bool { return len(v.Members) == len(names) }); err != nil {
		return nil, err
	}
	sending, cancel := context.WithCancel(context.WithoutCancel(ctx))
	d.cancel = cancel
	d.sending.Go(func() { d.sendTiles(sending) })
	d.sending.Go(func() { d.sendOrders(sending) })
	return d, nil
}

// sendTiles sends tiles at a constant rate until ctx is done.
func (d *Demo) sendTiles(ctx context.Context) {
	tick := time.NewTicker(batchInterval)
	defer tick.Stop()
	for n := 0; ; {
		for range batchSize {
			n++
			d.ledger.recordSend(n, func() error {
				return d.node.Send(context.WithoutCancel(ctx), cluster.Any(), Tile{n}, cluster.ID(fmt.Sprint(n)))
			})
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// Finish stops the sender and waits until all messages are handled or ctx is done.
func (d *Demo) Finish(ctx context.Context) dashboard.Ledger {
	d.cancel()
	d.sending.Wait()
	tick := time.NewTicker(batchInterval)
	defer tick.Stop()
	for {
		l := d.ledger.snapshot(ctx)
		if l.Open == 0 || ctx.Err() != nil {
			return l
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

// Close stops the demo immediately.
func (d *Demo) Close() {
	if d.cancel != nil {
		d.cancel()
		d.sending.Wait()
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, p := range d.processes {
		p.kill()
	}
	if d.node != nil {
		_ = d.node.Close()
	}
	_ = d.srv.Close()
}

// Ledger implements dashboard.Demo.
func (d *Demo) Ledger(ctx context.Context) dashboard.Ledger { return d.ledger.snapshot(ctx) }

// Observer returns the node that watches the cluster.
func (d *Demo) Observer() *cluster.Node { return d.node }

// URL returns the NATS URL of the cluster, whose name is "demo".
func (d *Demo) URL() string { return d.srv.ClientURL() }

// findProcess returns the process of a node.
func (d *Demo) findProcess(name string) (*process, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if p := d.processes[name]; p != nil {
		return p, nil
	}
	return nil, &dashboard.Problem{Status: 404, Code: "no_such_node", Message: "The demo has no node " + name + "."}
}

// Kill implements dashboard.Demo: kill -9.
func (d *Demo) Kill(_ context.Context, name string) error {
	p, err := d.findProcess(name)
	if err == nil {
		p.kill()
	}
	return err
}

// Hang implements dashboard.Demo: kill -STOP.
func (d *Demo) Hang(_ context.Context, name string) error {
	p, err := d.findProcess(name)
	if err != nil {
		return err
	}
	return p.suspend()
}

// Start implements dashboard.Demo. It resumes a suspended process, or restarts one that has exited.
func (d *Demo) Start(ctx context.Context, name string) error {
	d.mu.Lock()
	p := d.processes[name]
	d.mu.Unlock()
	if p != nil && p.resume() {
		return nil
	}
	program, err := os.Executable()
	if err != nil {
		return err
	}
	p, err = startProcess(ctx, program, d.srv.ClientURL(), name, d.ledger)
	if err != nil {
		return fmt.Errorf("start %s: %w", name, err)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.processes[name] = p
	return nil
}
