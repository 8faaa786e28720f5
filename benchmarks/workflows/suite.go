package workflows

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/benchmarks/workflows/workload"
	"github.com/catga/catga-go/cluster"
)

const (
	suiteName = "workflows"

	caseSignal   = "signal"
	caseSteps    = "steps"
	caseChildren = "children"
	caseSleeping = "sleeping" // It prints the three results below.

	// These cases compare Catga with other engines.
	caseThroughput = "throughput_synced"
	caseResume     = "resume_synced"

	resultMemory, resultCPU, resultRetry = "sleeping_memory", "sleeping_cpu", "sleeping_retry"

	defaultRounds = 200
	// bytesPerSleeper covers a record, or a timer in a stream of which half can be used.
	bytesPerSleeper = 2 << 10
)

// Suite is the suite "workflows".
type Suite struct {
	// Progress receives a line for each peer that is skipped. It may be nil.
	Progress io.Writer

	temporal                  string
	sample                    sampleSize
	sleepers, steps, children int
	idle                      time.Duration
	servers                   func() int
}

// Flags implements bench.Suite.
func (s *Suite) Flags(flags *flag.FlagSet) {
	flags.IntVar(&s.sleepers, "sleepers", 10_000, "workflows: number of sleeping jobs")
	flags.IntVar(&s.steps, "job-steps", 1000, "workflows: number of steps of one job")
	flags.IntVar(&s.children, "children", 10_000, "workflows: number of children of one job")
	flags.DurationVar(&s.idle, "idle-for", 30*time.Second, "workflows: how long to measure the idle CPU time")
	flags.StringVar(&s.temporal, "temporal", "temporal", "workflows: name or absolute path of the Temporal CLI")
	s.sample = sampleSize{duration: 2 * time.Second, workflows: workload.Clients, signals: 10}
	s.servers = bench.ServersFlag(flags)
}

// Cases implements bench.Suite.
func (*Suite) Cases() []string {
	return []string{caseSignal, caseSteps, caseChildren, caseSleeping, caseThroughput, caseResume}
}

// Targets implements bench.Suite.
func (*Suite) Targets() []bench.Target {
	ratio := func(name, says string, limit float64) bench.Target {
		return bench.Target{Case: name, Says: says, Met: func(r bench.Result) bool { return *r.Ratio <= limit }}
	}
	return []bench.Target{
		ratio(caseSignal, "at most 3 times the latency of starting a job", 3),
		ratio(caseSteps, "at most twice the traffic per step of a job with a tenth of the steps", 2),
		ratio(caseChildren, "at most twice the CPU time per child of a job with a tenth of the children", 2),
		ratio(resultMemory, "at most 1.5 times the memory of a node without sleeping jobs", 1.5),
		ratio(resultCPU, "at most 1.5 times the idle CPU time of a node without sleeping jobs", 1.5),
		ratio(resultRetry, "at most twice the time of a retry without sleeping jobs", 2),
		{Case: caseThroughput, Says: "higher than that of every peer", Met: func(r bench.Result) bool { return r.Ratio == nil || *r.Ratio > 1 }},
		{Case: caseResume, Says: "lower than that of every peer", Met: func(r bench.Result) bool { return r.Ratio == nil || *r.Ratio < 1 }},
	}
}

// Run implements bench.Suite.
func (s *Suite) Run(ctx context.Context, out *bench.Printer, opts bench.Options) error {
	if s.sleepers < 1 || s.steps < 10 || s.children < 10 || s.idle <= 0 {
		return fmt.Errorf("%s: -sleepers and -idle-for must be positive, and -job-steps and -children at least 10", suiteName)
	}
	if slices.ContainsFunc([]string{caseSignal, caseSteps, caseChildren, caseSleeping}, opts.Wants) {
		if err := s.runTrial(ctx, out, opts); err != nil {
			return err
		}
	}
	if opts.Wants(caseThroughput) || opts.Wants(caseResume) {
		return s.compareEngines(ctx, out, opts)
	}
	return nil
}

// runTrial runs the cases that measure Catga alone.
func (s *Suite) runTrial(ctx context.Context, out *bench.Printer, opts bench.Options) error {
	servers, err := bench.StartServers(s.servers())
	if err != nil {
		return err
	}
	defer servers.Close()
	nc, err := cluster.Dial(ctx, servers.URL())
	if err != nil {
		return err
	}
	defer nc.Close()
	size := cluster.StreamLimits{MaxBytes: max(int64(s.sleepers+s.children)*bytesPerSleeper, 256<<20)}
	// The server reserves the size limit of every stream, so the unused ones must leave space for a million jobs.
	unused := cluster.StreamLimits{MaxBytes: 64 << 20}
	node, err := cluster.New(nc, cluster.Config{Cluster: "bench", Node: "worker", Streams: map[string]cluster.StreamLimits{
		"waits": size, "jobs": size, "keys": unused, "mail": unused, "fanout": unused, "dead": unused,
	}})
	if err != nil {
		return err
	}
	defer node.Close()
	t := newTrial(s, node, servers, out, cmp.Or(opts.Rounds, defaultRounds))
	if err := node.Join(ctx); err != nil {
		return err
	}
	measure := map[string]func(context.Context) error{
		caseSignal: t.measureSignal, caseSteps: t.measureSteps, caseChildren: t.measureChildren, caseSleeping: t.measureSleeping,
	}
	for _, name := range s.Cases() {
		if measure[name] == nil || !opts.Wants(name) {
			continue
		}
		if err := measure[name](ctx); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}
