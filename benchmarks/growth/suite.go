package growth

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
)

const (
	suiteName = "growth"

	defaultFactor = 10  // between the two sizes
	tolerance     = 1.5 // by which the cost may grow faster than the input
)

// operation is one row of the results.
type operation struct {
	name string
	size int    // the large size at -scale 1
	unit string // what size counts
	// minSize is the lowest small size at which the operation makes sense.
	minSize int
	// factor replaces defaultFactor.
	factor int
	// maxRatio replaces the bound that follows from tolerance, if the cost is known to grow faster than the input.
	maxRatio float64
	// waitsMinutes says that the setup has to let that much real time pass.
	waitsMinutes bool
	// runsCommand says that the operation needs the catga command.
	runsCommand bool
	// note says what is measured.
	note string
	// run prepares an input of t.size, passes the operation to t.measure, and verifies the result.
	run func(ctx context.Context, t *trial) error
}

func (op operation) sizeFactor() int { return cmp.Or(op.factor, defaultFactor) }

var operations = slices.Concat(
	queueOperations, callOperations, keyOperations, laneOperations, eventOperations, queuedOperations,
	deadLetterOperations, topicOperations, stateOperations, jobOperations, lockOperations, clusterOperations,
	presenceOperations, oversizedOperations, bulkOperations, refusalOperations,
)

// sample is the result of one trial.
type sample struct {
	Client, Server  bench.Cost
	Messages, Bytes uint64
	Elapsed         time.Duration
}

// figures are the columns of the results. The floor for memory is the size of one block of the server's file store,
// and twice the heap at which the Go runtime starts to collect garbage.
var figures = []struct {
	name, unit string
	floor      float64
	value      func(sample) float64
}{
	{"client CPU", "ms", 10, func(s sample) float64 { return s.Client.CPU.Seconds() * 1e3 }},
	{"server CPU", "ms", 10, func(s sample) float64 { return s.Server.CPU.Seconds() * 1e3 }},
	{"traffic", "msgs", 20, func(s sample) float64 { return float64(s.Messages) }},
	{"traffic", "kB", 10, func(s sample) float64 { return float64(s.Bytes) / 1e3 }},
	{"client mem", "MB", 8, func(s sample) float64 { return float64(s.Client.Memory) / 1e6 }},
	{"server mem", "MB", 8, func(s sample) float64 { return float64(s.Server.Memory) / 1e6 }},
}

// Suite is the suite "growth".
type Suite struct {
	// Progress receives the error of a failed case as soon as it occurs. It may be nil.
	Progress io.Writer

	scale    float64
	timeout  time.Duration
	profiles string
	servers  func() int // nil means 1
	synced   bool
	command  string
}

// Flags implements bench.Suite.
func (s *Suite) Flags(flags *flag.FlagSet) {
	flags.Float64Var(&s.scale, "scale", 1, "growth: multiply all input sizes by this factor")
	flags.DurationVar(&s.timeout, "trial-timeout", 5*time.Minute, "growth: timeout of one case at one size, with its setup")
	flags.StringVar(&s.profiles, "profiles", "", "growth: write CPU profiles of clients and servers to this directory")
	flags.BoolVar(&s.synced, "synced", false, "growth: make the servers sync each write")
	flags.StringVar(&s.command, "catga", "", "growth: path of the catga command; empty builds it")
	s.servers = bench.ServersFlag(flags)
}

// Cases implements bench.Suite.
func (*Suite) Cases() []string {
	var names []string
	for _, op := range operations {
		names = append(names, op.name)
	}
	return names
}

// Targets implements bench.Suite.
func (*Suite) Targets() []bench.Target {
	var targets []bench.Target
	for _, op := range operations {
		maxRatio := cmp.Or(op.maxRatio, tolerance*float64(op.sizeFactor()))
		targets = append(targets, bench.Target{
			Case: op.name, Says: fmt.Sprintf("at most %v times the cost for %d times the input", maxRatio, op.sizeFactor()),
			Met: func(r bench.Result) bool { return r.Ours <= maxRatio },
		})
	}
	return targets
}

// Run implements bench.Suite. It continues after a case has failed, and returns the errors of all such cases.
func (s *Suite) Run(ctx context.Context, out *bench.Printer, opts bench.Options) error {
	if !(s.scale > 0) {
		return fmt.Errorf("-scale %v: must be greater than 0", s.scale)
	}
	var failures []error
	for _, op := range operations {
		if !opts.Wants(op.name) {
			continue
		}
		result, err := s.compareSizes(ctx, op, max(opts.Rounds, 1))
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err == nil {
			out.Print(result)
			continue
		}
		failures = append(failures, err)
		if s.Progress != nil {
			fmt.Fprintln(s.Progress, "FAILED:", err)
		}
	}
	return errors.Join(failures...)
}

// compareSizes runs op at both sizes in each round.
func (s *Suite) compareSizes(ctx context.Context, op operation, rounds int) (bench.Result, error) {
	command := s.command
	if op.runsCommand && command == "" {
		dir, err := os.MkdirTemp("", "catga-growth-")
		if err != nil {
			return bench.Result{}, err
		}
		defer os.RemoveAll(dir)
		if command, err = buildCommand(ctx, dir); err != nil {
			return bench.Result{}, err
		}
	}

	factor := op.sizeFactor()
	small := max(int(float64(op.size)*s.scale/float64(factor)+0.5), op.minSize, 1)
	growth := &bench.Growth{Small: small, Large: small * factor, Of: op.unit}
	samples := map[int][]sample{}
	for range rounds {
		for _, size := range []int{growth.Small, growth.Large} {
			got, err := s.runTrial(ctx, trialSpec{Operation: op.name, Size: size, Command: command})
			if err != nil {
				return bench.Result{}, fmt.Errorf("%s with %d %s: %w", op.name, size, op.unit, err)
			}
			samples[size] = append(samples[size], got)
		}
	}
	worst := 0.0
	for _, f := range figures {
		values := map[int][]float64{}
		for size, all := range samples {
			for _, got := range all {
				values[size] = append(values[size], f.value(got))
			}
		}
		figure := bench.NewFigure(f.name, f.unit, f.floor, values[growth.Small], values[growth.Large])
		growth.Figures = append(growth.Figures, figure)
		worst = max(worst, figure.Ratio)
	}
	return bench.Result{
		Suite: suiteName, Case: op.name, Servers: s.countServers(), Unit: "times", LowerIsBetter: true,
		Note: op.note + "; " + describeRate(samples[growth.Large], growth.Large),
		Ours: worst, Min: worst, Max: worst, Samples: rounds, Growth: growth,
	}, nil
}

// describeRate returns the median and the range of the rates of trials. No target depends on them.
func describeRate(trials []sample, size int) string {
	var rates []float64
	for _, t := range trials {
		rates = append(rates, float64(size)/t.Elapsed.Seconds())
	}
	slices.Sort(rates)
	return fmt.Sprintf("%.0f a second (%.0f to %.0f)", bench.Median(rates), rates[0], rates[len(rates)-1])
}

func (s *Suite) countServers() int {
	if s.servers == nil {
		return 1
	}
	return s.servers()
}

// runTrial starts the servers and a client, and meters the servers while the client measures its operation.
func (s *Suite) runTrial(ctx context.Context, spec trialSpec) (sample, error) {
	start := bench.StartServers
	if s.synced {
		start = bench.StartSyncedServers
	}
	servers, err := start(s.countServers())
	if err != nil {
		return sample{}, err
	}
	defer servers.Close()
	client, err := bench.StartRole(roleClient)
	if err != nil {
		return sample{}, err
	}
	defer client.Kill()

	spec.URL = servers.URL()
	spec.Timeout = s.timeout
	var serverProfile string
	if s.profiles != "" {
		prefix := filepath.Join(s.profiles, fmt.Sprintf("%s-%d-", spec.Operation, spec.Size))
		spec.Profile, serverProfile = prefix+"client", prefix+"server"
	}
	// The client enforces the timeout itself, with a more useful error. This one is for a client that hangs.
	ctx, cancel := context.WithTimeout(ctx, s.timeout+10*time.Second)
	defer cancel()

	if _, err := advanceClient(ctx, client, spec); err != nil {
		return sample{}, fmt.Errorf("setup: %w", err)
	}
	if err := servers.Profile(serverProfile); err != nil {
		return sample{}, err
	}
	for _, server := range servers.All() {
		if err := server.StartMeter(); err != nil {
			return sample{}, err
		}
	}
	got, err := advanceClient(ctx, client, proceed{})
	if err != nil {
		return sample{}, err
	}
	for _, server := range servers.All() {
		cost, err := server.StopMeter()
		if err != nil {
			return sample{}, err
		}
		got.Server.CPU += cost.CPU
		got.Server.Memory += cost.Memory
	}
	if err := servers.Profile(""); err != nil {
		return sample{}, err
	}
	if _, err := advanceClient(ctx, client, proceed{}); err != nil {
		return sample{}, fmt.Errorf("verification: %w", err)
	}
	return got, nil
}

// advanceClient lets the client run its next phase and waits for the report.
func advanceClient(ctx context.Context, client *bench.Process, command any) (sample, error) {
	if err := client.Tell(command); err != nil {
		return sample{}, err
	}
	var report phaseReport
	received := make(chan error, 1)
	go func() { received <- client.Hear(&report) }() // returns at the latest when runTrial kills the client
	select {
	case <-ctx.Done():
		return sample{}, context.Cause(ctx)
	case err := <-received:
		if err != nil {
			return sample{}, fmt.Errorf("client process exited: %w", err)
		}
	}
	if report.Err != "" {
		return sample{}, errors.New(report.Err)
	}
	return report.Sample, nil
}
