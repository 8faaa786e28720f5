package lanes

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/cluster"
)

func laneOf(i int) cluster.Target { return cluster.Lane(fmt.Sprint("org-", i)) }
func keyOf(i int) cluster.Target  { return cluster.Key(fmt.Sprint("org-", i)) }

// measureTakeover measures the longest time without a start after the dispatcher of a large backlog is killed.
func (s *Suite) measureTakeover(ctx context.Context, rounds int) (r bench.Result, err error) {
	err = s.withFleet(ctx, workerConfig{Lanes: true, Concurrency: 2}, func(f *fleet) error {
		if err := f.send(ctx, s.lanes(), 50, laneOf, task{Work: handlerTime}); err != nil {
			return err
		}
		var pauses []float64
		var cpu time.Duration
		known := s.backlog
		for range rounds {
			if err := f.awaitBacklog(ctx, s.backlog); err != nil {
				return err
			}
			killed, err := f.killDispatcher(ctx)
			if err != nil {
				return err
			}
			_, before := f.totals()
			// Messages that were assigned just before the kill still start.
			resumed := func() []run { return f.runsSince(killed.Add(4 * handlerTime)) }
			if err := await(ctx, "the kind resumes", func() bool { return len(resumed()) > 0 }); err != nil {
				return err
			}
			_, after := f.totals()
			pauses, cpu = append(pauses, milliseconds(resumed()[0].Start.Sub(killed))), max(cpu, after-before)
			flow, err := f.flow(ctx)
			if known = min(known, flow.Waiting); err == nil {
				err = f.replenish(ctx)
			}
			if err != nil {
				return err
			}
		}
		r = bench.Result{Unit: "ms", LowerIsBetter: true, Note: fmt.Sprintf(
			"%d lanes; on resuming, the successor knew at least %d queued messages, and the workers had used at most %v of CPU",
			s.lanes(), known, cpu.Round(time.Millisecond),
		)}.Of(pauses)
		return nil
	})
	return r, err
}

// contender is one side of a throughput comparison.
type contender struct {
	config workerConfig
	target func(i int) cluster.Target
}

func (s *Suite) measureThroughput(ctx context.Context, rounds int) (bench.Result, error) {
	return s.compareDrains(ctx, rounds, "keys", contender{workerConfig{Lanes: true}, laneOf}, contender{target: keyOf})
}

// measurePlainKind compares an ordinary work queue on nodes that also dispatch lanes with one on nodes that do not.
func (s *Suite) measurePlainKind(ctx context.Context, rounds int) (bench.Result, error) {
	toAny := func(int) cluster.Target { return cluster.Any() }
	return s.compareDrains(ctx, rounds, "no lanes", contender{workerConfig{UnusedLanes: true}, toAny}, contender{target: toAny})
}

// compareDrains measures in alternating order how quickly two contenders drain five messages for each target.
func (s *Suite) compareDrains(ctx context.Context, rounds int, peer string, ours, theirs contender) (bench.Result, error) {
	var rates [2][]float64
	var cpu [2]time.Duration // of workers and servers
	total := 5 * s.lanes()
	for i := range 2 * rounds {
		side := (i + i/2) % 2
		c := [...]contender{ours, theirs}[side]
		err := s.withFleet(ctx, c.config, func(f *fleet) error {
			if err := f.sender.PauseOn(ctx, task{}.Kind()); err != nil {
				return err
			}
			if err := errors.Join(f.send(ctx, s.lanes(), 5, c.target, task{}), pause(ctx, time.Second)); err != nil {
				return err
			}
			before, err := f.servers.Usage()
			begin := time.Now()
			if err := errors.Join(err, f.sender.ResumeOn(ctx, task{}.Kind())); err != nil {
				return err
			}
			if err := await(ctx, "the backlog is drained", func() bool { n, _ := f.totals(); return n >= total }); err != nil {
				return err
			}
			rates[side] = append(rates[side], float64(total)/time.Since(begin).Seconds())
			after, err := f.servers.Usage()
			_, ofWorkers := f.totals()
			cpu[side] += ofWorkers + after.CPU - before.CPU
			return err
		})
		if err != nil {
			return bench.Result{}, err
		}
	}
	each := func(side int) time.Duration { return (cpu[side] / time.Duration(rounds*total)).Round(time.Microsecond) }
	return bench.Result{Unit: "msg/s", Note: fmt.Sprintf("%d messages for %d targets; CPU per message: %v, and %v with %s",
		total, s.lanes(), each(0), each(1), peer)}.Of(rates[0]).Beside(peer, rates[1]), nil
}
