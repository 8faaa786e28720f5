package lanes

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/cluster"
)

const (
	workers = 3
	senders = 8
	// waitLimit is the timeout of every wait.
	waitLimit = 5 * time.Minute
)

// fleet is a cluster with its own servers, whose workers each run in a process.
type fleet struct {
	servers *bench.Servers
	nc      *nats.Conn
	sender  *cluster.Node
	config  workerConfig
	workers map[string]*worker
	started int

	mu   sync.Mutex
	runs []run
}

// worker is one process of a fleet.
type worker struct {
	proc         *bench.Process
	silent       chan struct{} // closed once all of its events have been read
	counted, cpu atomic.Int64
}

// withFleet starts a fleet, calls measure, and stops the fleet.
func (s *Suite) withFleet(ctx context.Context, config workerConfig, measure func(*fleet) error) (err error) {
	f := &fleet{config: config, workers: map[string]*worker{}}
	if f.servers, err = bench.StartServers(s.servers()); err != nil {
		return err
	}
	defer f.servers.Close()
	if f.nc, err = cluster.Dial(ctx, f.servers.URL()); err != nil {
		return err
	}
	defer f.nc.Close()
	if f.sender, err = cluster.New(f.nc, cluster.Config{Cluster: clusterName, Node: "sender"}); err != nil {
		return err
	}
	defer f.sender.Close()
	if err := f.sender.Join(ctx); err != nil {
		return err
	}
	defer func() {
		for id := range f.workers {
			f.kill(id)
		}
	}()
	if err := f.replenish(ctx); err != nil {
		return err
	}
	return measure(f)
}

// replenish starts the missing workers, spread over the servers, and waits until they have joined.
func (f *fleet) replenish(ctx context.Context) error {
	for len(f.workers) < workers {
		proc, err := bench.StartRole(roleWorker)
		if err != nil {
			return err
		}
		f.started++
		w, config := &worker{proc: proc, silent: make(chan struct{})}, f.config
		config.ID, config.URL = fmt.Sprint("n", f.started), f.servers.All()[f.started%len(f.servers.All())].URL()
		f.workers[config.ID] = w
		go f.readEvents(w)
		if err := proc.Tell(config); err != nil {
			return err
		}
	}
	err := await(ctx, "the workers have joined", func() bool {
		view := f.sender.View()
		for id := range f.workers {
			if m, ok := view.Member(id); !ok || m.State != cluster.Online {
				return false
			}
		}
		return len(view.Members) == workers+1
	})
	if err != nil {
		return err
	}
	return pause(ctx, time.Second) // The dispatchers move to their owners.
}

func (f *fleet) readEvents(w *worker) {
	defer close(w.silent)
	for {
		var e event
		if w.proc.Hear(&e) != nil {
			return
		}
		if w.cpu.Store(int64(e.CPU)); e.Run == nil {
			w.counted.Store(e.Counted)
			continue
		}
		f.mu.Lock()
		f.runs = append(f.runs, *e.Run)
		f.mu.Unlock()
	}
}

// kill sends SIGKILL to a worker and reads its remaining events.
func (f *fleet) kill(id string) {
	w := f.workers[id]
	delete(f.workers, id)
	if p, err := os.FindProcess(w.proc.PID()); err == nil {
		_ = p.Kill()
	}
	<-w.silent
	w.proc.Kill() // This closes the pipe, which is safe only after the last event.
}

// flow returns the state of the lanes, as soon as a dispatcher reports it.
func (f *fleet) flow(ctx context.Context) (flow cluster.FlowOverview, err error) {
	err = await(ctx, "a dispatcher reports", func() bool {
		o, err := f.sender.Overview(ctx)
		if err == nil && len(o.Flows) > 0 {
			flow = o.Flows[0]
		}
		return f.workers[flow.Dispatcher] != nil
	})
	return flow, err
}

// awaitBacklog waits until the dispatcher accounts for the n messages that were sent, except for a few running ones.
func (f *fleet) awaitBacklog(ctx context.Context, n int) error {
	return await(ctx, "the dispatcher knows the backlog", func() bool {
		flow, err := f.flow(ctx)
		return pause(ctx, time.Second) == nil && err == nil && flow.Waiting+len(f.runsSince(time.Time{}))+100 > n
	})
}

// killDispatcher kills the worker that dispatches the lanes, and returns when it did.
func (f *fleet) killDispatcher(ctx context.Context) (at time.Time, err error) {
	flow, err := f.flow(ctx)
	if at = time.Now(); err == nil {
		f.kill(flow.Dispatcher)
	}
	return at, err
}

// send sends each messages to every one of n targets.
func (f *fleet) send(ctx context.Context, n, each int, target func(i int) cluster.Target, m task) error {
	var next atomic.Int64
	var all sync.WaitGroup
	errs := make([]error, senders)
	for s := range senders {
		all.Go(func() {
			for i := int(next.Add(1)) - 1; i < n && errs[s] == nil; i = int(next.Add(1)) - 1 {
				for left := each; left > 0 && errs[s] == nil; left -= 1000 {
					errs[s] = f.sender.SendBatch(ctx, target(i), slices.Repeat([]cluster.Message{m}, min(left, 1000)))
				}
			}
		})
	}
	all.Wait()
	return errors.Join(errs...)
}

// sendTo sends each tasks that take work to every one of the named lanes.
func (f *fleet) sendTo(ctx context.Context, each int, work time.Duration, lanes ...string) error {
	return f.send(ctx, len(lanes), each, func(i int) cluster.Target { return cluster.Lane(lanes[i]) }, task{Work: work})
}

// runsSince returns the finished runs that started from the given time on, in the order in which they started.
func (f *fleet) runsSince(t time.Time) []run {
	f.mu.Lock()
	all := slices.Clone(f.runs)
	f.mu.Unlock()
	all = slices.DeleteFunc(all, func(r run) bool { return r.Start.Before(t) })
	slices.SortFunc(all, func(a, b run) int { return a.Start.Compare(b.Start) })
	return all
}

// totals returns how many tasks without work the live workers have handled, and their CPU time.
func (f *fleet) totals() (counted int, cpu time.Duration) {
	for _, w := range f.workers {
		counted, cpu = counted+int(w.counted.Load()), cpu+time.Duration(w.cpu.Load())
	}
	return counted, cpu
}

// await polls until done returns true.
func await(ctx context.Context, what string, done func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, waitLimit)
	defer cancel()
	for !done() {
		if err := pause(ctx, tallyInterval); err != nil {
			return fmt.Errorf("wait until %s: %w", what, err)
		}
	}
	return nil
}

func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
