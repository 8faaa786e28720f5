package ownership

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/cluster"
)

const (
	streamKeys = 256 // number of keys in a stream of steps
	senders    = 8
	sendEvery  = 20 * time.Millisecond // per sender

	shortWork = 2 * time.Millisecond
	longWork  = 50 * time.Millisecond // long enough for a kill to interrupt some handlers

	quiet = time.Second // steady state before a node joins, leaves or is killed
	after = 1500 * time.Millisecond

	taskKeys   = 64
	tasksOfKey = 300
	taskWork   = time.Millisecond
)

// measureKeys runs the cases for keyed messages.
func (r *run) measureKeys(ctx context.Context) error {
	if !r.opts.Wants(caseJoin) && !r.opts.Wants(caseWorker) && !r.opts.Wants(caseConductor) && !r.opts.Wants(caseRate) {
		return nil
	}
	f, err := r.newFleet(ctx, false)
	if err != nil {
		return err
	}
	defer f.close()
	if r.opts.Wants(caseJoin) {
		if err := r.measureJoin(ctx, f); err != nil {
			return fmt.Errorf("%s: %w", caseJoin, err)
		}
	}
	if r.opts.Wants(caseWorker) || r.opts.Wants(caseConductor) {
		if err := r.measureKills(ctx, f); err != nil {
			return fmt.Errorf("kill a node: %w", err)
		}
	}
	if r.opts.Wants(caseRate) {
		if err := r.measureRate(ctx, f); err != nil {
			return fmt.Errorf("%s: %w", caseRate, err)
		}
	}
	return nil
}

// stream sends steps to many keys at a steady rate, and records the events that the nodes report for them.
type stream struct {
	f    *fleet
	h    history
	done int // number of finished steps
	stop context.CancelFunc
	all  sync.WaitGroup

	mu   sync.Mutex
	sent int
	err  error
}

func (f *fleet) stream(ctx context.Context, work time.Duration) *stream {
	s := &stream{f: f, h: history{}}
	f.hear = func(e event) {
		if s.h.add(e) {
			s.done++
		}
	}
	sending, stop := context.WithCancel(ctx)
	s.stop = stop
	f.streams++
	first := f.streams * 1_000_000 // IDs are unique across streams.
	for i := range senders {
		s.all.Go(func() {
			tick := time.NewTicker(sendEvery)
			defer tick.Stop()
			for id := first + i; ; id += senders {
				select {
				case <-tick.C:
				case <-sending.Done():
					return
				}
				err := f.caller.Send(ctx, cluster.Key(keyOf(id)), step{ID: id, Work: work})
				s.mu.Lock()
				s.sent++
				s.err = errors.Join(s.err, err)
				s.mu.Unlock()
				if err != nil {
					return
				}
			}
		})
	}
	return s
}

func keyOf(id int) string { return "k" + strconv.Itoa(id%streamKeys) }

// end stops the stream and waits until all steps are done.
func (s *stream) end(ctx context.Context) error {
	defer func() { s.f.hear = nil }()
	s.stop()
	s.all.Wait()
	if s.err != nil {
		return s.err
	}
	for s.done < s.sent {
		if _, err := s.f.next(ctx); err != nil {
			return fmt.Errorf("only %d of %d messages were handled: %w", s.done, s.sent, err)
		}
	}
	return nil
}

// measureJoin measures how long messages wait while one node joins and another leaves.
func (r *run) measureJoin(ctx context.Context, f *fleet) error {
	var worst, calm []float64
	for range r.rounds(5) {
		s := f.stream(ctx, shortWork)
		changed, err := f.exchange(ctx)
		if ended := s.end(ctx); err != nil || ended != nil {
			return errors.Join(err, ended)
		}
		before, since := s.h.split(changed)
		normal := median(before)
		worst = append(worst, ms(longest(since)-normal))
		calm = append(calm, ms(longest(before)-normal))
	}
	r.print(bench.Result{
		Case: caseJoin, Nodes: len(f.nodes), Unit: "ms", LowerIsBetter: true,
		Note: fmt.Sprintf("longest wait above the median, at %d messages per second; %.0f ms with stable membership", int(senders*time.Second/sendEvery), median(calm)),
	}.Of(worst))
	return nil
}

// exchange adds a new node and removes the oldest one. It returns the time at which it started.
func (f *fleet) exchange(ctx context.Context) (began time.Time, err error) {
	if err := pause(ctx, quiet); err != nil {
		return began, err
	}
	old := f.nodes[0]
	began = time.Now()
	joins, err := f.start(old.server)
	if err != nil {
		return began, err
	}
	if err := f.await(ctx, joins, hasJoined); err != nil {
		return began, err
	}
	if err := pause(ctx, quiet); err != nil {
		return began, err
	}
	if err := f.leave(old); err != nil {
		return began, err
	}
	if err := f.await(ctx, old, hasLeft); err != nil {
		return began, err
	}
	return began, pause(ctx, quiet/2)
}

// measureKills kills a node that dispatches some partitions and handles messages from all of them.
func (r *run) measureKills(ctx context.Context, f *fleet) error {
	var worker, others, conductor, share []float64
	for round := range r.rounds(5) {
		s := f.stream(ctx, longWork)
		k, server, err := f.killDispatcher(ctx, round%partitions)
		if ended := s.end(ctx); err != nil || ended != nil {
			return errors.Join(err, ended)
		}
		w := s.h.after(k)
		if w.inHand > 0 {
			worker = append(worker, ms(w.inHand))
		}
		others = append(others, ms(w.others))
		conductor = append(conductor, ms(w.dispatched))
		share = append(share, 100*w.heldUp)
		if _, err := f.start(server); err != nil {
			return err
		}
		if err := f.complete(ctx); err != nil {
			return err
		}
	}
	result := bench.Result{Nodes: len(f.nodes), Unit: "ms", LowerIsBetter: true}
	if r.opts.Wants(caseWorker) {
		result.Case = caseWorker
		result.Note = fmt.Sprintf("keys that the node was handling but not dispatching; other keys: %.0f ms", median(others))
		r.print(result.Of(worker))
	}
	if r.opts.Wants(caseConductor) {
		result.Case = caseConductor
		result.Note = fmt.Sprintf("keys that the node dispatched; %.0f%% of all keys waited longer than %v", median(share), heldUp)
		r.print(result.Of(conductor))
	}
	return nil
}

// killDispatcher kills the dispatcher of a partition. It also returns the server to which that node was connected.
func (f *fleet) killDispatcher(ctx context.Context, partition int) (k kill, server int, err error) {
	if err := pause(ctx, quiet); err != nil {
		return k, 0, err
	}
	var holders [partitions]string
	for p := range partitions {
		h, err := f.caller.Holder(ctx, "catga.keys."+strconv.Itoa(p))
		if err != nil {
			return k, 0, err
		}
		holders[p] = h.Node
	}
	victim, err := f.node(holders[partition])
	if err != nil {
		return k, 0, fmt.Errorf("partition %d: %w", partition, err)
	}
	for p, id := range holders {
		k.dispatched[p] = id == victim.id
	}
	k.node, k.at = victim.id, f.kill(victim)
	return k, victim.server, pause(ctx, after)
}

// measureRate stores many tasks concurrently and waits until all are handled. Rounds alternate between keyed and
// unkeyed tasks.
func (r *run) measureRate(ctx context.Context, f *fleet) error {
	rounds := r.rounds(5)
	var (
		rates       = map[bool][]float64{} // by whether the tasks have keys
		last        = tallies{}
		used, nodes time.Duration // CPU time of the keyed rounds
	)
	for round := range 2 * (rounds + 1) {
		keyed := round%2 == 0
		before, err := r.servers.Usage()
		if err != nil {
			return err
		}
		worked := last.cpu()
		begin, want := time.Now(), last.handled()+taskKeys*tasksOfKey
		if err := r.sendTasks(ctx, keyed); err != nil {
			return err
		}
		var end time.Time
		for last.handled() < want {
			e, err := f.next(ctx)
			if err != nil {
				return fmt.Errorf("%d messages were not handled: %w", want-last.handled(), err)
			}
			if e.Is == handled {
				last[e.node] = e
				end = latest(end, e.At)
			}
		}
		after, err := r.servers.Usage()
		if err != nil {
			return err
		}
		if round < 2 { // The first round of each sort is a warm-up.
			continue
		}
		rates[keyed] = append(rates[keyed], taskKeys*tasksOfKey/end.Sub(begin).Seconds())
		if keyed {
			used, nodes = used+after.CPU-before.CPU, nodes+last.cpu()-worked
		}
	}
	each := func(d time.Duration) int64 { return d.Microseconds() / int64(rounds*taskKeys*tasksOfKey) }
	r.print(bench.Result{
		Case: caseRate, Nodes: len(f.nodes), Unit: "msgs/s",
		Note: fmt.Sprintf("%v handlers, %d keys, %d messages sent concurrently; CPU per message: servers %d us, nodes %d us",
			taskWork, taskKeys, taskKeys*tasksOfKey, each(used), each(nodes)),
	}.Of(rates[true]).Beside("without keys", rates[false]))
	return nil
}

// sendTasks concurrently sends one batch per key. Unless keyed is set, the batches go to the work queue instead.
func (r *run) sendTasks(ctx context.Context, keyed bool) error {
	batch := make([]cluster.Message, tasksOfKey)
	for i := range batch {
		batch[i] = task{taskWork}
	}
	var (
		all  sync.WaitGroup
		errs [taskKeys]error
	)
	for i := range taskKeys {
		to := cluster.Target(cluster.Any())
		if keyed {
			to = cluster.Key("t" + strconv.Itoa(i))
		}
		all.Go(func() { errs[i] = r.caller.SendBatch(ctx, to, batch) })
	}
	all.Wait()
	return errors.Join(errs[:]...)
}

// tallies holds the latest tally of each node.
type tallies map[string]event

func (t tallies) handled() (n int64) {
	for _, e := range t {
		n += e.N
	}
	return n
}

func (t tallies) cpu() (d time.Duration) {
	for _, e := range t {
		d += e.CPU
	}
	return d
}

func latest(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
