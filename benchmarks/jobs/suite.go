package jobs

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
)

const (
	suiteName     = "jobs"
	defaultRounds = 5
)

// Suite is the suite "jobs".
type Suite struct {
	// Progress receives a line for each peer that is skipped. It may be nil.
	Progress io.Writer

	servers   func() int    // the value of -servers; nil means 1
	beside    string        // the value of -beside
	roundTrip time.Duration // the value of -rtt
	size      size          // zero values select the defaults
}

// size is the amount of work in one sample.
type size struct {
	sample  time.Duration // approximate duration
	backlog int           // minimum number of jobs in a backlog
	large   int           // number of jobs in the backlog of caseJobsMemory
	latency int           // number of jobs whose latency is measured
}

// Flags implements bench.Suite.
func (s *Suite) Flags(flags *flag.FlagSet) {
	s.servers = bench.ServersFlag(flags)
	flags.StringVar(&s.beside, "beside", "", "jobs: comma-separated peers to compare with, such as 'river tuned'; empty selects all")
	flags.DurationVar(&s.roundTrip, "rtt", 0, "jobs: round trip to add between the clients of every peer and their server, such as 2ms")
}

// Cases implements bench.Suite.
func (s *Suite) Cases() []string {
	var names []string
	for _, c := range cases {
		names = append(names, c.name)
	}
	return names
}

// Run implements bench.Suite.
func (s *Suite) Run(ctx context.Context, out *bench.Printer, opts bench.Options) error {
	count := 1
	if s.servers != nil {
		count = s.servers()
	}
	if count != 1 && count != 3 {
		return fmt.Errorf("-servers %d: use 1 or 3", count)
	}
	if s.roundTrip < 0 {
		return fmt.Errorf("-rtt %v: use a positive duration, or 0 for no delay", s.roundTrip)
	}
	selected, err := s.selectPeers()
	if err != nil {
		return err
	}
	env := environment{servers: count, roundTrip: s.roundTrip}
	var wanted []jobCase
	for _, c := range cases {
		if opts.Wants(c.name) {
			others := slices.DeleteFunc(slices.Clone(c.peers[1:]), func(p string) bool { return !slices.Contains(selected, p) })
			c.peers = slices.Concat(c.peers[:1], others)
			wanted = append(wanted, c)
		}
	}
	return s.runAll(ctx, out, wanted, env, cmp.Or(opts.Rounds, defaultRounds))
}

// selectPeers returns the peers that -beside selects.
func (s *Suite) selectPeers() ([]string, error) {
	all := slices.Sorted(maps.Keys(peers))
	if s.beside == "" {
		return all, nil
	}
	selected := strings.Split(s.beside, ",")
	for _, name := range selected {
		if !slices.Contains(all, name) {
			return nil, fmt.Errorf("-beside: unknown peer %q: choose from %s", name, strings.Join(all, ","))
		}
	}
	return selected, nil
}

// runAll runs cases on one set of servers. A server starts when a case first needs it.
func (s *Suite) runAll(ctx context.Context, out *bench.Printer, wanted []jobCase, env environment, rounds int) error {
	running := map[string]*server{} // nil for a server that is not installed
	defer func() {
		for _, srv := range running {
			if srv != nil {
				srv.stop()
			}
		}
	}()
	for _, c := range wanted {
		for _, name := range c.peers {
			kind := peers[name].server
			if _, ok := running[kind]; ok {
				continue
			}
			srv, err := startServer(ctx, kind, env)
			if missing, ok := errors.AsType[*missingError](err); ok {
				s.leaveOut(kind, missing)
			} else if err != nil {
				return fmt.Errorf("%s: %w", kind, err)
			}
			running[kind] = srv
		}
		if err := s.compare(ctx, out, c, env, running, rounds); err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
	}
	return nil
}

func (s *Suite) leaveOut(server string, why error) {
	for _, name := range slices.Sorted(maps.Keys(peers)) {
		if peers[name].server == server && s.Progress != nil {
			fmt.Fprintf(s.Progress, "jobs: without %s: %v\n", name, why)
		}
	}
}

// compare measures every peer in each round. The order rotates, so that a machine that slows down affects all peers
// equally.
func (s *Suite) compare(
	ctx context.Context, out *bench.Printer, c jobCase, env environment, running map[string]*server, rounds int,
) error {
	var sides []*side
	defer func() {
		for _, s := range sides {
			s.close()
		}
	}()
	for _, name := range c.peers {
		srv := running[peers[name].server]
		if srv == nil {
			continue
		}
		side, err := openSide(name, srv, s.size)
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		sides = append(sides, side)
		if err := side.tell(order{Do: doClear}); err != nil { // An earlier case may have left finished jobs.
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	for _, side := range sides {
		if err := running[peers[side.name].server].prepare(ctx); err != nil {
			return fmt.Errorf("%s: %w", side.name, err)
		}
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
		Suite: suiteName, Case: c.name, Servers: env.servers, Unit: "jobs/s", OursUsed: sides[0].used(),
	}.Of(sides[0].figures)
	if env.roundTrip > 0 {
		result.Note = fmt.Sprintf("with a round trip of %v", env.roundTrip)
	}
	if c.costUnit != "" {
		result.Unit, result.LowerIsBetter = c.costUnit, true
	}
	if len(sides) == 1 {
		out.Print(result)
	}
	for _, s := range sides[1:] {
		row := result.Beside(s.name, s.figures)
		row.TheirsUsed = s.used()
		out.Print(row)
	}
	return nil
}
