package ownership

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/cluster"
)

// limit is the timeout of every wait.
const limit = time.Minute

var errSilent = errors.New("timed out waiting for an event from a node")

// fleet is a cluster whose nodes each run in their own process.
type fleet struct {
	*run
	leads   bool // whether the nodes campaign for leadName instead of handling messages
	tasks   int  // if positive, they spread this many tasks instead
	nodes   []*node
	events  chan event
	hear    func(event) // receives each event that next returns; may be nil
	streams int         // number of streams started
}

// node is one process of a fleet.
type node struct {
	id     string
	server int
	proc   *bench.Process
	silent chan struct{} // closed once all of its events have been read
}

// size returns the number of nodes. With several servers, each has two, so that it keeps one when the other is killed.
func size(servers int) int {
	if servers == 1 {
		return 4
	}
	return 2 * servers
}

// newFleet starts the nodes, spread over the servers.
func (r *run) newFleet(ctx context.Context, leads bool) (*fleet, error) {
	f := &fleet{run: r, leads: leads, events: make(chan event, 1<<16)}
	servers := len(r.servers.All())
	for i := range size(servers) {
		if _, err := f.start(i % servers); err != nil {
			f.close()
			return nil, err
		}
	}
	if err := f.complete(ctx); err != nil {
		f.close()
		return nil, err
	}
	return f, nil
}

// close kills all processes.
func (f *fleet) close() {
	for _, n := range slices.Clone(f.nodes) {
		f.kill(n)
	}
}

// start starts a node that connects to one of the servers.
func (f *fleet) start(server int) (*node, error) {
	proc, err := bench.StartRole(roleNode)
	if err != nil {
		return nil, err
	}
	f.started++
	n := &node{id: "n" + strconv.Itoa(f.started), server: server, proc: proc, silent: make(chan struct{})}
	f.nodes = append(f.nodes, n)
	go func() {
		defer close(n.silent)
		for {
			e := event{node: n.id}
			if proc.Hear(&e) != nil {
				return
			}
			f.events <- e
		}
	}()
	url := f.servers.All()[server].URL()
	if f.tasks > 0 { // These nodes must survive the loss of their server.
		url = f.servers.URL()
	}
	return n, proc.Tell(nodeConfig{URL: url, ID: n.id, Leads: f.leads, Tasks: f.tasks})
}

// kill sends SIGKILL to a node, reads its remaining events, and returns the time of the kill.
func (f *fleet) kill(n *node) time.Time {
	f.nodes = slices.DeleteFunc(f.nodes, func(o *node) bool { return o == n })
	at := time.Now()
	if p, err := os.FindProcess(n.proc.PID()); err == nil {
		_ = p.Kill()
	}
	f.events <- event{Is: killed, At: at, node: n.id}
	<-n.silent
	n.proc.Kill() // This closes the pipe, which is safe only after the last event.
	return at
}

// leave tells a node to leave the cluster, without waiting for it.
func (f *fleet) leave(n *node) error {
	f.nodes = slices.DeleteFunc(f.nodes, func(o *node) bool { return o == n })
	go func() {
		<-n.silent
		_ = n.proc.Close()
	}()
	return n.proc.Tell("leave")
}

// complete waits until the caller sees exactly the nodes of the fleet.
func (f *fleet) complete(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := f.caller.Wait(ctx, func(v cluster.View) bool {
		for _, n := range f.nodes {
			if m, ok := v.Member(n.id); !ok || m.State != cluster.Online {
				return false
			}
		}
		return len(v.Members) == len(f.nodes)+1
	})
	if err != nil {
		return fmt.Errorf("the caller does not see %d nodes: %w", len(f.nodes), err)
	}
	return nil
}

// next returns the next event of any node.
func (f *fleet) next(ctx context.Context) (event, error) {
	select {
	case e := <-f.events:
		if f.hear != nil {
			f.hear(e)
		}
		return e, nil
	case <-time.After(limit):
		return event{}, errSilent
	case <-ctx.Done():
		return event{}, ctx.Err()
	}
}

// await waits for a certain event of one node. Earlier events go only to f.hear.
func (f *fleet) await(ctx context.Context, n *node, is string) error {
	for {
		e, err := f.next(ctx)
		if err != nil {
			return fmt.Errorf("wait for %s of %s: %w", is, n.id, err)
		}
		if e.node == n.id && e.Is == is {
			return nil
		}
	}
}

// node returns the node with the given ID.
func (f *fleet) node(id string) (*node, error) {
	for _, n := range f.nodes {
		if n.id == id {
			return n, nil
		}
	}
	return nil, fmt.Errorf("unknown node %q", id)
}

func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// ms returns a duration in milliseconds.
func ms(d time.Duration) float64 { return float64(d.Microseconds()) / 1e3 }
