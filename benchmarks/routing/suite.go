package routing

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
)

const (
	suiteName     = "routing"
	defaultRounds = 9
	// bodySize is the size of a message body, in bytes.
	bodySize = 128
)

// The transports.
const (
	tcp    = "tcp"    // The server, the caller and the callee each have a process.
	synced = "synced" // Like tcp, but the server syncs each write before acknowledging it.
	inproc = "inproc" // Everything runs in one process, with an embedded server.
	both   = "both"   // This value of -transport selects all of them.
)

// Suite is the suite "routing".
type Suite struct {
	transport string
	sample    time.Duration
	profile   string
}

// Flags implements bench.Suite.
func (s *Suite) Flags(flags *flag.FlagSet) {
	flags.StringVar(&s.transport, "transport", both, "routing: tcp (separate processes for server, caller and callee), inproc (one process) or both")
	flags.DurationVar(&s.sample, "sample", 400*time.Millisecond, "routing: how long one side of a case runs in each round")
	flags.StringVar(&s.profile, "calleeprofile", "", "routing: write a CPU profile of the callee to a file")
}

// Cases implements bench.Suite.
func (s *Suite) Cases() []string {
	var names []string
	for _, c := range cases {
		names = append(names, c.name)
	}
	return append(names, caseInFlight, caseMoved)
}

// Run implements bench.Suite.
func (s *Suite) Run(ctx context.Context, out *bench.Printer, opts bench.Options) error {
	opts.Rounds = cmp.Or(opts.Rounds, defaultRounds)
	switch s.transport {
	case tcp, inproc, both:
	default:
		return fmt.Errorf("-transport %q: use tcp, inproc or both", s.transport)
	}
	for _, transport := range []string{tcp, inproc, synced} {
		if s.transport == tcp && transport == inproc || s.transport == inproc && transport != inproc {
			continue
		}
		if err := s.compareAll(ctx, out, opts, transport); err != nil {
			return fmt.Errorf("%s: %w", transport, err)
		}
	}
	if s.transport == inproc { // Failover needs a server outside the killed process.
		return nil
	}
	for _, servers := range []int{1, 3} {
		if err := killAll(ctx, out, opts, servers); err != nil {
			return fmt.Errorf("%d servers: %w", servers, err)
		}
	}
	return nil
}

// compareAll runs the comparison cases over one transport.
func (s *Suite) compareAll(ctx context.Context, out *bench.Printer, opts bench.Options, transport string) error {
	var g *ground
	for _, c := range cases {
		if !opts.Wants(c.name) || c.synced != (transport == synced) {
			continue
		}
		if g == nil {
			var err error
			if g, err = s.open(ctx, transport); err != nil {
				return err
			}
			defer g.close()
		}
		if err := c.run(ctx, g, out, opts.Rounds); err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
	}
	return nil
}

// benchCase is a case that compares Catga with baselines.
type benchCase struct {
	name          string
	unit          string
	lowerIsBetter bool
	synced        bool // whether it runs only on a server that syncs each write
	note          string
	// sides returns the implementations to compare. Catga comes first.
	sides func(ctx context.Context, g *ground) ([]side, error)
}

// side is one implementation of a case.
type side struct {
	name string
	// sample runs the implementation for a while and returns the measured value.
	sample func(ctx context.Context) (float64, error)
}

// The names of the sides.
const (
	ours  = "ours"
	raw   = "raw"
	micro = "micro"
)

// run measures every side in each round. The order rotates, so that a machine that slows down affects all sides
// equally.
func (c benchCase) run(ctx context.Context, g *ground, out *bench.Printer, rounds int) error {
	sides, err := c.sides(ctx, g)
	if err != nil {
		return err
	}
	samples := map[string][]float64{}
	for round := range rounds + 1 {
		for i := range sides {
			s := sides[(i+round)%len(sides)]
			figure, err := s.sample(ctx)
			if err != nil {
				return fmt.Errorf("%s: %w", s.name, err)
			}
			if round > 0 { // The first round is a warm-up.
				samples[s.name] = append(samples[s.name], figure)
			}
		}
	}
	result := bench.Result{
		Suite: suiteName, Case: c.name, Transport: g.transport, Unit: c.unit, LowerIsBetter: c.lowerIsBetter, Note: c.note,
	}.Of(samples[ours])
	for _, s := range sides[1:] {
		out.Print(result.Beside(s.name, samples[s.name]))
	}
	return nil
}
