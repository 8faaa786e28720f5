package recovery

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/internal/natsio"
)

const (
	caseStall     = "stall"
	defaultRounds = 10

	calmTime  = 6 * time.Second
	stallTime = 16 * time.Second // It exceeds the lease, so every term ends.
	headroom  = 2
	// recoveryLimit is when a cluster counts as staying down.
	recoveryLimit = 50 * time.Second
)

// Suite is the suite "recovery".
type Suite struct {
	clients         int
	electionTimeout time.Duration
}

// Flags implements bench.Suite.
func (s *Suite) Flags(flags *flag.FlagSet) {
	flags.IntVar(&s.clients, "clients", 60, "recovery: number of client nodes")
	flags.DurationVar(&s.electionTimeout, "election-timeout", 0, "recovery: election timeout of the servers; 0 selects the default")
}

// Cases implements bench.Suite.
func (*Suite) Cases() []string { return []string{caseStall} }

// Targets implements bench.Suite. The suite only reports.
func (*Suite) Targets() []bench.Target { return nil }

// Run implements bench.Suite. A round that does not recover counts with the time after which it was given up.
func (s *Suite) Run(ctx context.Context, out *bench.Printer, opts bench.Options) error {
	var seconds, calm, stalled []float64
	recovered := 0
	for i := range cmp.Or(opts.Rounds, defaultRounds) {
		r, err := s.measureRound(ctx)
		if err != nil {
			return fmt.Errorf("round %d: %w", i+1, err)
		}

		seconds = append(seconds, r.recovery.Seconds())
		calm = append(calm, r.calm.messages)
		stalled = append(stalled, r.stalled.messages)
		if r.recovery < recoveryLimit {
			recovered++
		}
	}

	row := bench.Result{Suite: "recovery", Case: caseStall, Nodes: servers + s.clients, Unit: "s", LowerIsBetter: true}.Of(seconds)
	row.Note = fmt.Sprintf("%d of %d recovered, worst %.0f s; %.0f messages per second when calm, %.0f without a quorum",
		recovered, len(seconds), row.Max, bench.Result{}.Of(calm).Ours, bench.Result{}.Of(stalled).Ours)
	out.Print(row)
	return nil
}

type round struct {
	calm, stalled usage
	recovery      time.Duration
}

func (s *Suite) measureRound(ctx context.Context) (r round, err error) {
	dir, err := os.MkdirTemp("", "catga-bench-")
	if err != nil {
		return r, err
	}
	defer os.RemoveAll(dir)

	var f fleet
	defer f.close()
	if err := f.start(ctx, dir, s.clients, s.electionTimeout); err != nil {
		return r, err
	}

	natsio.Sleep(ctx, calmTime/2)
	r.calm, err = f.measureUsage(ctx, calmTime)
	if err != nil {
		return r, err
	}

	r.stalled, err = stallMajority(ctx, &f)
	if err != nil {
		return r, err
	}

	r.recovery, err = measureRecovery(ctx, &f, headroom*r.calm.share)
	return r, err
}

// stallMajority returns the usage in the second half of the stall.
func stallMajority(ctx context.Context, f *fleet) (usage, error) {
	a, b := f.processes[1], f.processes[2]
	if err := errors.Join(a.Stop(), b.Stop()); err != nil {
		return usage{}, err
	}

	natsio.Sleep(ctx, stallTime/2)
	u, err := f.measureUsage(ctx, stallTime/2)
	return u, errors.Join(err, a.Resume(), b.Resume())
}

func measureRecovery(ctx context.Context, f *fleet, share float64) (time.Duration, error) {
	limited, cancel := context.WithCancel(ctx)
	errs := make([]error, servers)
	var throttles sync.WaitGroup
	for i := range servers {
		throttles.Go(func() { errs[i] = throttle(limited, f.processes[i], share) })
	}

	began := time.Now()
	err := f.awaitHolders(ctx, recoveryLimit)
	took := time.Since(began)
	cancel()
	throttles.Wait()

	if !errors.Is(err, errLocksMissing) {
		errs = append(errs, err)
	}
	return took, errors.Join(errs...)
}
