package clustertest

import (
	"errors"
	"io"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
)

// Kill simulates a crash of a node. Go cannot stop its running handlers, but their results are discarded.
func (c *Cluster) Kill(id string) {
	c.t.Helper()
	for _, n := range c.selectNodes("is killed", id) {
		n.cut(false)
		n.Conn().Close()
	}
}

// Hang simulates a frozen process until [Cluster.Heal] is called: the node stops responding, but the server still sees
// its connection as open.
func (c *Cluster) Hang(id string) {
	c.t.Helper()
	for _, n := range c.selectNodes("hangs", id) {
		n.cut(true)
	}
}

// Cut disconnects the given nodes from NATS until [Cluster.Heal] is called. Without IDs it disconnects all nodes, which
// simulates a NATS outage.
func (c *Cluster) Cut(ids ...string) {
	c.t.Helper()
	for _, n := range c.selectNodes("is disconnected", ids...) {
		n.cut(false)
	}
}

// Heal reverts [Cluster.Hang] and [Cluster.Cut] for the given nodes, or for all nodes if no ID is given.
func (c *Cluster) Heal(ids ...string) {
	c.t.Helper()
	for _, n := range c.selectNodes("can reconnect", ids...) {
		n.heal()
	}
}

// selectNodes returns the nodes with the given IDs, or all running nodes if there are none, and records the event for
// each of them.
func (c *Cluster) selectNodes(event string, ids ...string) (nodes []*node) {
	c.t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(ids) == 0 {
		ids = slices.Sorted(maps.Keys(c.nodes))
		ids = slices.DeleteFunc(ids, func(id string) bool { return c.nodes[id].hasStopped() })
	}
	for _, id := range ids {
		n := c.nodes[id]
		if n == nil {
			c.t.Fatalf("clustertest: there is no node %q: start it with Node", id)
		}
		c.recorder.recordEvent(id + " " + event)
		nodes = append(nodes, n)
	}
	return nodes
}

// link is the network path from a node to NATS. nats.go calls it for every new connection.
type link struct {
	server nats.InProcessConnProvider

	mu   sync.Mutex
	down bool
	last *linkConn
}

// InProcessConn implements nats.InProcessConnProvider.
func (l *link) InProcessConn() (net.Conn, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.down {
		return nil, errors.New("the test has cut the connection")
	}
	nc, err := l.server.InProcessConn()
	if err != nil {
		return nil, err
	}
	l.last = &linkConn{Conn: nc}
	return l.last, nil
}

// cut breaks the connection and refuses new ones. If open is true, the server's side stays open.
func (l *link) cut(open bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.down = true
	if open {
		l.last.open.Store(true)
		_ = l.last.SetReadDeadline(time.Unix(1, 0)) // This makes nats.go give up and call Close.
	} else {
		_ = l.last.Conn.Close()
	}
}

func (l *link) heal() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.down {
		l.down = false
		_ = l.last.Conn.Close()
	}
}

func (l *link) isUp() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.down
}

// linkConn is a connection whose server side survives Close if open is set.
type linkConn struct {
	net.Conn
	open atomic.Bool
}

func (c *linkConn) Close() error {
	if !c.open.Load() {
		return c.Conn.Close()
	}
	_ = c.SetReadDeadline(time.Time{})
	go func() { _, _ = io.Copy(io.Discard, c.Conn) }() // The server blocks without a reader. heal ends the copy.
	return nil
}
