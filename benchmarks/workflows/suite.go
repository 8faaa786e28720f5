package workflows

import (
	"context"
	"flag"
	"io"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/benchmarks/workflows/workload"
)

const (
	suiteName = "workflows"

	caseThroughput = "throughput_synced"
	caseResume     = "resume_synced"
)

// Suite is the suite "workflows".
type Suite struct {
	// Progress receives a line for each peer that is skipped. It may be nil.
	Progress io.Writer

	temporal string
	sample   sampleSize
}

// Flags implements bench.Suite.
func (s *Suite) Flags(flags *flag.FlagSet) {
	flags.StringVar(&s.temporal, "temporal", "temporal", "workflows: name or absolute path of the Temporal CLI")
	s.sample = sampleSize{duration: 2 * time.Second, workflows: workload.Clients, signals: 10}
}

// Cases implements bench.Suite.
func (*Suite) Cases() []string {
	return []string{caseThroughput, caseResume}
}

// Targets implements bench.Suite.
func (*Suite) Targets() []bench.Target {
	return []bench.Target{
		{Case: caseThroughput, Says: "higher than that of every peer", Met: func(r bench.Result) bool { return r.Ratio == nil || *r.Ratio > 1 }},
		{Case: caseResume, Says: "lower than that of every peer", Met: func(r bench.Result) bool { return r.Ratio == nil || *r.Ratio < 1 }},
	}
}

// Run implements bench.Suite.
func (s *Suite) Run(ctx context.Context, out *bench.Printer, opts bench.Options) error {
	return s.compareEngines(ctx, out, opts)
}
