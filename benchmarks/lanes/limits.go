package lanes

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/cluster"
)

// measureQuietLane compares the wait of single messages on an idle cluster with their wait beside a noisy lane.
func (s *Suite) measureQuietLane(ctx context.Context, rounds int) (r bench.Result, err error) {
	err = s.withFleet(ctx, workerConfig{Lanes: true, Concurrency: 4}, func(f *fleet) error {
		idle, err := f.sampleWaits(ctx, 40*rounds)
		if err != nil {
			return err
		}
		if err := f.sendTo(ctx, s.backlog/5, handlerTime, "noisy"); err != nil {
			return err
		}
		if err := f.awaitBacklog(ctx, s.backlog/5); err != nil {
			return err
		}
		busy, err := f.sampleWaits(ctx, 40*rounds)
		if err != nil {
			return err
		}
		before, after := bench.Percentile(idle, 95), bench.Percentile(busy, 95)
		r = bench.Result{Unit: "ms", LowerIsBetter: true, Note: fmt.Sprintf(
			"p95 is %.1f ms beside %d queued messages of %v, and %.1f ms when idle", after, s.backlog/5, handlerTime, before,
		)}.Of([]float64{after - before})
		return nil
	})
	return r, err
}

// sampleWaits sends n messages to a quiet lane and returns their waits in milliseconds, sorted.
func (f *fleet) sampleWaits(ctx context.Context, n int) (waits []float64, err error) {
	begin := time.Now()
	for range n {
		err := f.sender.Send(ctx, cluster.Lane("quiet"), task{Work: time.Microsecond, Sent: time.Now()})
		if err := errors.Join(err, pause(ctx, 37*time.Millisecond)); err != nil { // This does not divide handlerTime.
			return nil, err
		}
	}
	err = await(ctx, "the quiet lane is handled", func() bool {
		waits = nil
		for _, r := range f.runsSince(begin) {
			if r.Lane == "quiet" {
				waits = append(waits, milliseconds(r.Start.Sub(r.Sent)))
			}
		}
		return len(waits) >= n
	})
	slices.Sort(waits)
	return waits, err
}

// measureRate counts the starts in every window before, across and after a failover.
func (s *Suite) measureRate(ctx context.Context, _ int) (r bench.Result, err error) {
	const rate = 50
	allowed := rate * s.window.Seconds()
	err = s.withFleet(ctx, workerConfig{Rate: rate}, func(f *fleet) error {
		err := f.sendTo(ctx, int(2*allowed), time.Microsecond, "", "a", "b")
		if err := errors.Join(err, pause(ctx, s.window+time.Second)); err != nil {
			return err
		}
		_, err = f.killDispatcher(ctx)
		if err := errors.Join(err, pause(ctx, s.window+3*time.Second)); err != nil {
			return err
		}
		runs, first, most := f.runsSince(time.Time{}), 0, 0
		for last, run := range runs {
			for run.Start.Sub(runs[first].Start) >= s.window {
				first++
			}
			most = max(most, last-first+1)
		}
		r = bench.Result{Unit: "%", LowerIsBetter: true, Note: fmt.Sprintf(
			"at most %d starts in %v at %d per second, with a killed dispatcher", most, s.window, rate,
		)}.Of([]float64{100 * (float64(most)/allowed - 1)})
		return nil
	})
	return r, err
}

// measureConcurrency finds the most concurrent handlers of three lanes while dispatchers are killed and replaced.
func (s *Suite) measureConcurrency(ctx context.Context, rounds int) (r bench.Result, err error) {
	lanes := []string{"c1", "c2", "c5"}
	err = s.withFleet(ctx, workerConfig{Lanes: true}, func(f *fleet) error {
		if err := errors.Join(f.sendTo(ctx, 1000*rounds, handlerTime, lanes...), pause(ctx, time.Second)); err != nil {
			return err
		}
		for range rounds {
			if _, err := f.killDispatcher(ctx); err != nil {
				return err
			}
			if err := f.replenish(ctx); err != nil {
				return err
			}
		}
		ends, most := map[string][]time.Time{}, map[string]int{}
		for _, run := range f.runsSince(time.Time{}) {
			running := slices.DeleteFunc(ends[run.Lane], func(end time.Time) bool { return !end.After(run.Start) })
			ends[run.Lane] = append(running, run.End)
			most[run.Lane] = max(most[run.Lane], len(ends[run.Lane]))
		}
		var excess []int
		for _, lane := range lanes {
			excess = append(excess, most[lane]-limitOf(lane).Concurrency)
		}
		r = bench.Result{Unit: "handlers", LowerIsBetter: true, Note: fmt.Sprintf(
			"at most %d, %d and %d with the limits 1, 2 and 5, across %d failovers", most["c1"], most["c2"], most["c5"], rounds,
		)}.Of([]float64{float64(slices.Max(excess))})
		return nil
	})
	return r, err
}

// measureWeights compares the starts of two lanes with the weights 1 and 10 while both have a backlog.
func (s *Suite) measureWeights(ctx context.Context, _ int) (r bench.Result, err error) {
	const sample = 1100
	err = s.withFleet(ctx, workerConfig{Lanes: true, Concurrency: 8}, func(f *fleet) error {
		if err := errors.Join(f.sendTo(ctx, 5*sample, handlerTime, "w1", "w10"), pause(ctx, 4*handlerTime)); err != nil {
			return err
		}
		begin, starts := time.Now(), map[string]float64{}
		if err := await(ctx, "the sample is complete", func() bool { return len(f.runsSince(begin)) >= sample }); err != nil {
			return err
		}
		for _, run := range f.runsSince(begin) {
			starts[run.Lane]++
		}
		r = bench.Result{Unit: "ratio", Note: "starts of the weight 10 for each start of the weight 1, with 24 slots"}.
			Of([]float64{starts["w10"] / max(starts["w1"], 1)})
		return nil
	})
	return r, err
}
