package workflows

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	jobsuite "github.com/catga/catga-go/benchmarks/jobs"
	"github.com/catga/catga-go/internal/natsio"
)

const defaultRounds = 3

// sampleSize is the amount of work in one sample of a comparison.
type sampleSize struct {
	duration  time.Duration // the approximate duration of a throughput sample
	workflows int           // the minimum number of workflows in it
	signals   int           // the number of signals in a latency sample
}

// comparison is a case that runs on every engine.
type comparison struct {
	name, unit    string
	lowerIsBetter bool
	measure       func(*contender, sampleSize) error
}

var comparisons = []comparison{
	{caseThroughput, "jobs/s", false, (*contender).measureThroughput},
	{caseResume, "ms", true, (*contender).measureResume},
}

// compareEngines runs the cases that compare Catga with DBOS and Temporal.
func (s *Suite) compareEngines(ctx context.Context, out *bench.Printer, opts bench.Options) error {
	dir, err := os.MkdirTemp("", "catga-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	all, err := s.startContenders(ctx, dir)
	defer func() {
		for _, c := range all {
			c.close()
		}
	}()
	if err != nil {
		return err
	}
	for _, c := range all {
		if err := c.measureThroughput(s.sample); err != nil {
			return fmt.Errorf("warm up %s: %w", c.name(), err)
		}
	}
	for _, c := range comparisons {
		if !opts.Wants(c.name) {
			continue
		}
		if err := c.run(ctx, all, s.sample, cmp.Or(opts.Rounds, defaultRounds)); err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
		c.print(out, all)
	}
	return nil
}

// startContenders skips the engines whose server is not installed. It returns what it has started even after an error.
func (s *Suite) startContenders(ctx context.Context, dir string) (all []*contender, err error) {
	var peers string
	for _, engine := range []string{engineCatga, engineDBOS, engineTemporal} {
		for _, tuned := range []bool{false, true} {
			c := &contender{engine: engine, tuned: tuned}
			if err = c.startServer(ctx, s.temporal); jobsuite.IsMissing(err) {
				if s.Progress != nil {
					fmt.Fprintf(s.Progress, "%s: without %s: %v\n", suiteName, c.name(), err)
				}
				continue
			}
			all = append(all, c)
			if err == nil && engine != engineCatga && peers == "" {
				peers, err = buildPeers(ctx, dir)
			}
			if err == nil {
				err = c.startClient(peers)
			}
			if err != nil {
				return all, fmt.Errorf("%s: %w", c.name(), err)
			}
		}
	}
	return all, nil
}

// run measures every contender in each round. The order rotates, so that a machine that slows down affects all of them
// equally.
func (c comparison) run(ctx context.Context, all []*contender, size sampleSize, rounds int) error {
	for round := range rounds {
		for i := range all {
			next := all[(i+round)%len(all)]
			if round == 0 {
				next.measurements = measurements{}
			}
			// The pause lets the previous server finish its background work.
			if !natsio.Sleep(ctx, size.duration/10) {
				return ctx.Err()
			}
			if err := c.measure(next, size); err != nil {
				return fmt.Errorf("%s: %w", next.name(), err)
			}
		}
	}
	return nil
}

// print compares defaults with defaults, and tuned Catga with the tuned peers.
func (c comparison) print(out *bench.Printer, all []*contender) {
	for _, ours := range all {
		if ours.engine != engineCatga {
			continue
		}
		r := bench.Result{
			Suite: suiteName, Case: c.name, Servers: 1, Unit: c.unit, LowerIsBetter: c.lowerIsBetter,
			OursUsed: ours.usage(), Note: "ours is " + ours.name(),
		}.Of(ours.samples)
		peers := slices.DeleteFunc(slices.Clone(all), func(p *contender) bool { return p.engine == engineCatga || p.tuned != ours.tuned })
		if len(peers) == 0 {
			out.Print(r)
		}
		for _, peer := range peers {
			r.TheirsUsed = peer.usage()
			out.Print(r.Beside(peer.name(), peer.samples))
		}
	}
}
