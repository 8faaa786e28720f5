package simulation

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/integration_test/simulation/internal/program"
	"github.com/catga/catga-go/internal/testing/machine"
	"github.com/catga/catga-go/internal/testing/testbed"
)

// observer is the index of the process that has no handlers.
const observer = 0

// process is one incarnation of a process. world.mu guards the fields after link.
type process struct {
	index   int
	id      string
	machine machine.Machine
	link    *testbed.Link // nil in package clustertest

	node    *cluster.Node
	isReady bool // It has joined, and is not leaving.
	isDead  bool
}

// findLive returns the process with an index if it is ready, or nil.
func (w *world) findLive(index int) *process {
	w.mu.Lock()
	defer w.mu.Unlock()
	if p := w.processes[index]; p != nil && p.isReady && !p.isDead {
		return p
	}
	return nil
}

func (w *world) joinAll() {
	for index := range w.Nodes + 1 {
		w.join(index)
	}
}

// join starts a process unless it is running. Like a process manager, it restarts one that fails to join.
func (w *world) join(index int) {
	const maxFailedJoins = 100
	p := w.addProcess(index)
	if p == nil {
		return
	}
	err := w.connect(p)
	logf("%s: joins: %v", p.id, err)
	w.mu.Lock()
	p.isReady = err == nil
	if err != nil {
		w.failedJoins++
	} else if !p.isDead {
		w.endAbsenceLocked(p.id)
	}
	givesUp := w.failedJoins > maxFailedJoins
	w.mu.Unlock()
	if givesUp {
		panic(fmt.Sprintf("%d joins have failed, the last one with: %v", maxFailedJoins, err))
	}
	if err != nil {
		w.crash(p, 3*second)
	}
}

// addProcess returns a new incarnation, or nil if the previous one is alive or its embedded server is not ready.
func (w *world) addProcess(index int) *process {
	id := nameMember(index)
	w.mu.Lock()
	defer w.mu.Unlock()
	if old := w.processes[index]; old != nil && !old.isDead || w.exclusive[id] {
		return nil
	}
	p := &process{index: index, id: id}
	w.equip(p)
	w.processes[index] = p
	w.byLink[p.link] = p
	return p
}

func (w *world) connect(p *process) error {
	defer p.enterMachine()()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	nc, err := w.dial(ctx, p)
	if err != nil {
		return err
	}
	n, err := cluster.New(nc, w.configure(p))
	if err != nil {
		panic(err)
	}
	w.mu.Lock()
	p.node = n
	w.mu.Unlock()
	if p.index == observer {
		return n.Observe(ctx)
	}
	w.register(p)
	return n.Join(ctx)
}

func (w *world) configure(p *process) cluster.Config {
	log := slog.New(slog.NewTextHandler(nodeLog{w}, &slog.HandlerOptions{Level: slog.LevelWarn, ReplaceAttr: dropCommonAttrs}))
	cfg := cluster.Config{Cluster: string(clusterName), Node: p.id, Log: log}
	if w.Late > 0 {
		cfg.Sends = []cluster.Message{jobPlain{}, jobLimit{}, jobLanes{}, msgPlain{}, msgLimit{}, msgLanes{}}
	}
	return cfg
}

func nameMember(index int) string { return fmt.Sprint("n", index) }

func dropCommonAttrs(_ []string, a slog.Attr) slog.Attr {
	switch a.Key {
	case slog.TimeKey, slog.LevelKey, "cluster", "stack":
		return slog.Attr{}
	default:
		return a
	}
}

// bury marks a process as gone. Go cannot stop its goroutines, so the history ignores them from now on.
func (w *world) bury(p *process) (n *cluster.Node, wasAlive bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if p.isDead {
		return nil, false
	}
	p.isDead = true
	for _, r := range w.runs {
		if r.process == p && r.end == never {
			r.end = w.stampLocked()
			r.outcome = crashed
		}
	}
	logf("%s: is gone", p.id)
	return p.node, true
}

// crash kills a process, and restarts it after a delay.
func (w *world) crash(p *process, downtime duration) {
	n, wasAlive := w.bury(p)
	if !wasAlive {
		return
	}
	w.recordNodeFault(program.Kill, p.id, forever)
	p.link.Kill()
	if n != nil {
		w.spawn(func() {
			n.Conn().Close()
			_ = n.Close()
		})
	}
	w.restartProcess(p, program.CrashServer, downtime)
}

// leave shuts a process down gracefully.
func (w *world) leave(p *process) {
	defer p.enterMachine()()
	w.mu.Lock()
	p.isReady = false
	w.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), 25*time.Second)
	defer cancel()
	logf("%s: leaves", p.id)
	w.recordNodeFault(program.Leave, p.id, forever)
	err := p.node.Leave(ctx)
	if err != nil { // It has abandoned its handlers.
		logf("%s: cannot leave: %v", p.id, err)
		w.recordNodeFault(program.Cut, p.id, 0)
	}
	w.bury(p)
	p.node.Conn().Close()
}

func (w *world) leaveAll() {
	var leaving sync.WaitGroup
	for index := range w.Nodes + 1 {
		if p := w.findLive(index); p != nil {
			leaving.Go(func() { w.leave(p) })
		}
	}
	leaving.Wait()
}
