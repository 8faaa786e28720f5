package jobs

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
)

const (
	suiteName     = "jobs"
	defaultRounds = 5
	// syncedSuffix marks the cases in which each job is synced to disk before it is acknowledged.
	syncedSuffix = "_synced"
)

// Suite is the suite "jobs".
type Suite struct {
	// Progress receives a line for each peer that is skipped. It may be nil.
	Progress io.Writer
	size     size // zero values select the defaults
}

// size is the amount of work in one sample.
type size struct {
	sample  time.Duration // approximate duration
	backlog int           // minimum number of jobs in a backlog
	latency int           // number of jobs whose latency is measured
}

// Flags implements bench.Suite.
func (s *Suite) Flags(*flag.FlagSet) {}

// Cases implements bench.Suite.
func (s *Suite) Cases() []string {
	var names []string
	for _, suffix := range []string{"", syncedSuffix} {
		for _, c := range cases {
			names = append(names, c.name+suffix)
		}
	}
	return names
}

// Targets implements bench.Suite. The suite has none.
func (s *Suite) Targets() []bench.Target { return nil }

// Run implements bench.Suite.
func (s *Suite) Run(ctx context.Context, out *bench.Printer, opts bench.Options) error {
	opts.Rounds = cmp.Or(opts.Rounds, defaultRounds)
	for _, suffix := range []string{"", syncedSuffix} {
		wanted := slices.DeleteFunc(slices.Clone(cases), func(c jobCase) bool { return !opts.Wants(c.name + suffix) })
		if len(wanted) == 0 {
			continue
		}
		if err := s.runAll(ctx, out, wanted, suffix, opts.Rounds); err != nil {
			return err
		}
	}
	return nil
}

// runAll runs cases on one set of servers. They all sync each job if suffix is syncedSuffix.
func (s *Suite) runAll(ctx context.Context, out *bench.Printer, wanted []jobCase, suffix string, rounds int) error {
	running := map[string]*server{}
	defer func() {
		for _, srv := range running {
			srv.end()
		}
	}()
	for name, start := range servers {
		srv, err := start(ctx, suffix == syncedSuffix)
		if missing, ok := errors.AsType[*missingError](err); ok {
			s.leaveOut(name, missing)
			continue
		}
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		running[name] = srv
	}
	for _, c := range wanted {
		if err := s.compare(ctx, out, c, suffix, running, rounds); err != nil {
			return fmt.Errorf("%s%s: %w", c.name, suffix, err)
		}
	}
	return nil
}

func (s *Suite) leaveOut(server string, why error) {
	for _, p := range peers {
		if p.server == server && s.Progress != nil {
			fmt.Fprintf(s.Progress, "jobs: without %s: %v\n", p.name, why)
		}
	}
}

// compare measures every peer in each round. The order rotates, so that a machine that slows down affects all peers
// equally.
func (s *Suite) compare(ctx context.Context, out *bench.Printer, c jobCase, suffix string, running map[string]*server, rounds int) error {
	var sides []*side
	defer func() {
		for _, s := range sides {
			s.close()
		}
	}()
	for _, p := range peers {
		srv := running[p.server]
		if srv == nil || p.cases != nil && !slices.Contains(p.cases, c.name) {
			continue
		}
		side, err := openSide(p, srv, c.processes, s.size)
		if err != nil {
			return fmt.Errorf("%s: %w", p.name, err)
		}
		sides = append(sides, side)
	}
	for round := range rounds + 1 {
		for i := range sides {
			side := sides[(i+round)%len(sides)]
			if round == 1 { // The first round is a warm-up.
				side.forget()
			}
			figure, err := c.sample(side)
			if err != nil {
				return fmt.Errorf("%s: %w", side.name, err)
			}
			side.figures = append(side.figures, figure)
			if err := ctx.Err(); err != nil {
				return err
			}
		}
	}
	result := bench.Result{
		Suite: suiteName, Case: c.name + suffix, Unit: c.unit, LowerIsBetter: c.lowerIsBetter, OursUsed: sides[0].used(),
	}.Of(sides[0].figures)
	for _, s := range sides[1:] {
		row := result.Beside(s.name, s.figures)
		row.TheirsUsed = s.used()
		out.Print(row)
	}
	return nil
}
