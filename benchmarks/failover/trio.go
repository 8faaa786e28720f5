package failover

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natsio"
)

const (
	copies = 3
	// settleTime is how long the load runs on a formed cluster, before a kill and after it.
	settleTime = 2 * time.Second
	waitLimit  = 90 * time.Second
)

// trio runs the three copies.
type trio struct {
	configs   [copies]serviceConfig
	processes [copies]*bench.Process
	readers   [copies]sync.WaitGroup

	mu      sync.Mutex
	history *history
}

func newTrio(dir string, isFast bool) (*trio, error) {
	ports, err := bench.FreePorts(copies)
	if err != nil {
		return nil, err
	}
	var peers []string
	for _, port := range ports {
		peers = append(peers, fmt.Sprint("127.0.0.1:", port))
	}
	t := &trio{history: newHistory()}
	for i, peer := range peers {
		name := fmt.Sprint("m", i+1)
		t.configs[i] = serviceConfig{IsFast: isFast, Server: embedded.Config{
			Name: name, Dir: filepath.Join(dir, name), Addr: "127.0.0.1:0",
			Cluster: embedded.Cluster{Name: "bench", Addr: peer, Peers: peers},
		}}
	}
	return t, nil
}

// startMissing starts the copies that are not running.
func (t *trio) startMissing() error {
	for i, running := range t.processes {
		if running != nil {
			continue
		}
		p, err := bench.StartRole(roleService)
		if err != nil {
			return err
		}
		t.processes[i] = p
		t.readers[i].Go(func() { t.readEvents(i, p) })
		if err := p.Tell(t.configs[i]); err != nil {
			return err
		}
	}
	return nil
}

func (t *trio) readEvents(origin int, p *bench.Process) {
	for e := (event{origin: origin}); e.Step != exited; {
		if p.Hear(&e) != nil {
			e.Step = exited
		}
		t.mu.Lock()
		t.history.record(e)
		t.mu.Unlock()
	}
}

func (t *trio) kill(i int) {
	p := t.processes[i]
	if p == nil {
		return
	}
	if process, err := os.FindProcess(p.PID()); err == nil && process.Kill() == nil {
		t.readers[i].Wait() // Reaping the process first would discard its last events.
	}
	p.Kill()
	t.processes[i] = nil
}

func (t *trio) close() {
	for i := range copies {
		t.kill(i)
	}
}

// measureKill completes the cluster, kills the copy that runs the leader function, and returns the stall of each feature.
func (t *trio) measureKill(ctx context.Context) (stalls map[string]time.Duration, err error) {
	if err := t.startMissing(); err != nil {
		return nil, err
	}
	var victim int
	if err := t.settle(ctx, copies, func(h *history) { victim = h.terms[item{Feature: leaders}].origin }); err != nil {
		return nil, fmt.Errorf("before the kill: %w", err)
	}
	killed := time.Now()
	t.kill(victim)
	if err := t.settle(ctx, copies-1, func(h *history) { stalls = h.measureStalls(killed) }); err != nil {
		return nil, fmt.Errorf("after the kill: %w", err)
	}
	return stalls, nil
}

// settle waits until n copies have formed a cluster and have kept up with the load for a while. It then calls inspect.
func (t *trio) settle(ctx context.Context, n int, inspect func(*history)) error {
	if err := t.await(ctx, func(h *history) error { return h.checkFormed(n) }); err != nil {
		return err
	}
	natsio.Sleep(ctx, settleTime+rand.N(time.Second)) // The jitter spreads the kills over the interval of the probes.
	now := time.Now()
	return t.await(ctx, func(h *history) error {
		err := errors.Join(h.checkFormed(n), h.checkServed(now))
		if err == nil {
			inspect(h)
		}
		return err
	})
}

func (t *trio) await(ctx context.Context, check func(*history) error) error {
	ctx, cancel := context.WithTimeout(ctx, waitLimit)
	defer cancel()
	for {
		t.mu.Lock()
		err := check(t.history)
		t.mu.Unlock()
		if err == nil {
			return nil
		}
		if !natsio.Sleep(ctx, 100*time.Millisecond) {
			return fmt.Errorf("%w: %w", ctx.Err(), err)
		}
	}
}
