package testbed

import (
	"sync"
	"time"
)

// network has the links of all processes, and the faults that they share. [Server] and [Cluster] embed it.
type network struct {
	trace  func(link *Link, frame []byte, lost bool)
	pumps  sync.WaitGroup // the goroutines of all connections
	closed chan struct{}

	mu      sync.Mutex
	links   []*Link
	latency func() time.Duration
	traps   []*Trap
}

func newNetwork(cfg Config) *network {
	return &network{trace: cfg.Trace, closed: make(chan struct{})}
}

// SetLatency delays each frame on every link, in each direction, by the result of a call of latency. Frames stay in
// order. nil removes the delay.
func (n *network) SetLatency(latency func() time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.latency = latency
}

func (n *network) drawLatency() time.Duration {
	n.mu.Lock()
	latency := n.latency
	n.mu.Unlock()
	if latency == nil {
		return 0
	}
	return latency()
}

func (n *network) listLinks() []*Link {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.links
}

// closeLinks closes all connections, and waits for their goroutines.
func (n *network) closeLinks() {
	close(n.closed)
	for _, l := range n.listLinks() {
		l.close()
	}
	n.pumps.Wait()
}
