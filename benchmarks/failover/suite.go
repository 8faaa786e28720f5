package failover

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"os"

	"github.com/catga/catga-go/benchmarks/internal/bench"
)

const (
	suiteName    = "failover"
	defaultKills = 20

	caseFast    = "fast"
	caseDefault = "default"
)

// Suite is the suite "failover". Each case prints one result per feature.
type Suite struct {
	// Progress receives the figures of each kill. It may be nil.
	Progress io.Writer
}

// Flags implements bench.Suite.
func (*Suite) Flags(*flag.FlagSet) {}

// Cases implements bench.Suite.
func (*Suite) Cases() []string { return []string{caseFast, caseDefault} }

// Targets implements bench.Suite.
func (*Suite) Targets() (targets []bench.Target) {
	for _, feature := range features {
		targets = append(targets, bench.Target{
			Case: nameResult(caseFast, feature), Says: "at most 2.5 s in the worst kill",
			Met: func(r bench.Result) bool { return r.Samples > 0 && r.Max <= 2.5 },
		})
	}
	return targets
}

func nameResult(name, feature string) string { return name + "_" + feature + "_s" }

// Run implements bench.Suite.
func (s *Suite) Run(ctx context.Context, out *bench.Printer, opts bench.Options) error {
	for _, name := range s.Cases() {
		if !opts.Wants(name) {
			continue
		}
		samples, err := s.measureKills(ctx, name == caseFast, cmp.Or(opts.Rounds, defaultKills))
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		for _, feature := range features {
			out.Print(bench.Result{
				Suite: suiteName, Case: nameResult(name, feature), Nodes: copies, Servers: copies, Unit: "s", LowerIsBetter: true,
			}.Of(samples[feature]))
		}
	}
	return nil
}

// measureKills returns the stalls of each feature, in seconds.
func (s *Suite) measureKills(ctx context.Context, isFast bool, kills int) (map[string][]float64, error) {
	dir, err := os.MkdirTemp("", "catga-bench-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	t, err := newTrio(dir, isFast)
	if err != nil {
		return nil, err
	}
	defer t.close()
	progress := cmp.Or(s.Progress, io.Discard)
	samples := map[string][]float64{}
	for kill := 1; kill <= kills; kill++ {
		stalls, err := t.measureKill(ctx)
		if err != nil {
			return nil, fmt.Errorf("round %d: %w", kill, err)
		}
		fmt.Fprintf(progress, "failover: kill %d:", kill)
		for _, feature := range features {
			samples[feature] = append(samples[feature], stalls[feature].Seconds())
			fmt.Fprintf(progress, " %s %.2f", feature, stalls[feature].Seconds())
		}
		fmt.Fprintln(progress)
	}
	return samples, nil
}
