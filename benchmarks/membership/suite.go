package membership

import (
	"context"
	"flag"
	"fmt"
	"io"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"

	"github.com/catga/catga-go/benchmarks/internal/bench"
)

const (
	suiteName     = "membership"
	defaultRounds = 5
	// manyViewsGC is the GOGC value for larger clusters than mostPeers.
	manyViewsGC = 400
	// mostPeers is the largest cluster that is compared with memberlist.
	mostPeers = 50
)

var memberCases = []string{caseForm, caseJoin, caseCrash, caseNotice, caseHang, caseFalseDeaths}

// Suite measures membership.
type Suite struct {
	// Progress receives a line for each live member that is declared dead.
	Progress io.Writer

	nodes   *string
	servers func() int
}

// Flags implements bench.Suite.
func (s *Suite) Flags(flags *flag.FlagSet) {
	s.nodes = flags.String("nodes", "20", "membership: comma-separated cluster sizes")
	s.servers = bench.ServersFlag(flags)
}

// Cases implements bench.Suite.
func (s *Suite) Cases() []string {
	return slices.Concat(memberCases, presenceCases)
}

// Run implements bench.Suite. It measures each cluster size in -nodes.
func (s *Suite) Run(ctx context.Context, out *bench.Printer, opts bench.Options) error {
	if s.servers() < 1 || s.servers() == 2 || s.servers() > 5 {
		return fmt.Errorf("-servers %d: use 1, or 3 to 5 for a cluster", s.servers())
	}
	for text := range strings.SplitSeq(*s.nodes, ",") {
		n, err := strconv.Atoi(text)
		if err != nil || n < 3 {
			return fmt.Errorf("-nodes %s: use comma-separated numbers of at least 3", *s.nodes)
		}
		if err := s.size(ctx, out, opts, n); err != nil {
			return fmt.Errorf("%d nodes: %w", n, err)
		}
	}
	return s.measurePresence(ctx, out, opts)
}

// size measures one cluster size.
func (s *Suite) size(ctx context.Context, out *bench.Printer, opts bench.Options, n int) error {
	if !slices.ContainsFunc(memberCases, opts.Wants) {
		return nil
	}
	if err := filesFor(n); err != nil {
		return err
	}
	servers, err := bench.StartServers(s.servers())
	if err != nil {
		return err
	}
	defer servers.Close()
	sides := []side{&ours{servers: servers, n: n, deaths: newDeaths(s.Progress)}}
	if n <= mostPeers {
		sides = append(sides, &theirs{n: n, deaths: newDeaths(s.Progress)})
	} else {
		// A real process holds one view, so collecting the garbage of a thousand would distort the result.
		defer debug.SetGCPercent(debug.SetGCPercent(manyViewsGC))
	}
	r := &run{Suite: s, ctx: ctx, out: out, opts: opts, n: n}
	return r.measureCases(sides)
}

// run is the measurement of one cluster size.
type run struct {
	*Suite
	ctx  context.Context
	out  *bench.Printer
	opts bench.Options
	n    int
}
