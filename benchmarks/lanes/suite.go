package lanes

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"math"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
)

const suiteName = "lanes"

const (
	caseQuiet       = "quiet_lane_extra_wait_ms"
	caseRate        = "rate_excess_percent"
	caseConcurrency = "lane_concurrency_excess"
	caseWeights     = "weighted_share"
	caseTakeover    = "takeover_pause_ms"
	caseThroughput  = "lanes_per_s"
	casePlain       = "plain_kind_per_s"
)

// handlerTime is how long a handler takes in the cases that fill all slots.
const handlerTime = 50 * time.Millisecond

// Suite is the suite "lanes".
type Suite struct {
	backlog int
	window  time.Duration // over which starts are counted
	servers func() int
}

// Flags implements bench.Suite.
func (s *Suite) Flags(flags *flag.FlagSet) {
	flags.IntVar(&s.backlog, "backlog", 500_000,
		"lanes: queued messages at a takeover; a fiftieth of it is the number of lanes, and a fifth the noisy lane's backlog")
	s.window, s.servers = 10*time.Second, bench.ServersFlag(flags)
}

// Cases implements bench.Suite.
func (*Suite) Cases() []string {
	return []string{caseQuiet, caseRate, caseConcurrency, caseWeights, caseTakeover, caseThroughput, casePlain}
}

// Targets implements bench.Suite.
func (*Suite) Targets() []bench.Target {
	return []bench.Target{
		{Case: caseQuiet, Says: "at most one handler duration plus 20 ms", Met: func(r bench.Result) bool {
			return r.Ours <= milliseconds(handlerTime)+20
		}},
		{Case: caseRate, Says: "at most 3 %", Met: func(r bench.Result) bool { return r.Ours <= 3 }},
		{Case: caseConcurrency, Says: "0", Met: func(r bench.Result) bool { return r.Ours <= 0 }},
		{Case: caseWeights, Says: "within 10 % of 10", Met: func(r bench.Result) bool { return math.Abs(r.Ours-10) <= 1 }},
		{Case: caseTakeover, Says: "under 2 s", Met: func(r bench.Result) bool { return r.Max < 2000 }},
		{Case: caseThroughput, Says: "at least that of keys", Met: func(r bench.Result) bool { return *r.Ratio >= 1 }},
		{Case: casePlain, Says: "within 10 % of a cluster without lanes", Met: func(r bench.Result) bool { return *r.Ratio >= 0.9 }},
	}
}

// Run implements bench.Suite.
func (s *Suite) Run(ctx context.Context, out *bench.Printer, opts bench.Options) error {
	if n := s.servers(); n != 1 && n != 3 {
		return fmt.Errorf("-servers %d: use 1, or 3 for a cluster", n)
	}
	if s.backlog < 10_000 {
		return fmt.Errorf("-backlog %d: use at least 10000, or the backlog drains during a case", s.backlog)
	}
	measure := map[string]func(context.Context, int) (bench.Result, error){
		caseQuiet: s.measureQuietLane, caseRate: s.measureRate, caseConcurrency: s.measureConcurrency,
		caseWeights: s.measureWeights, caseTakeover: s.measureTakeover,
		caseThroughput: s.measureThroughput, casePlain: s.measurePlainKind,
	}
	for _, name := range s.Cases() {
		if !opts.Wants(name) {
			continue
		}
		r, err := measure[name](ctx, cmp.Or(opts.Rounds, 3))
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		r.Suite, r.Case, r.Servers, r.Nodes = suiteName, name, s.servers(), workers
		out.Print(r)
	}
	return nil
}

func (s *Suite) lanes() int { return s.backlog / 50 }

func milliseconds(d time.Duration) float64 { return float64(d.Microseconds()) / 1e3 }
