package recovery

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/cluster"
)

const (
	caseStall   = "stall" // The servers have little CPU time to spare afterwards.
	caseFleet   = "fleet"
	caseTrickle = "trickle" // The cluster is idle, and then gets one queued message a second until the stall.
	caseLargest = "largest"
	caseBusy    = "busy"  // The nodes have many kinds, keys, jobs, tasks and presence, and are under load.
	caseStock   = "stock" // The servers are separate, and have the stock timers.
	caseKill    = "kill"
	caseEtcd    = "etcd"
)

// scenario is one row of the suite.
type scenario struct {
	name            string
	size            int // the number of clients
	rounds          int
	mail            cluster.MailPolicy
	electionTimeout time.Duration
}

var scenarios = []scenario{
	{name: caseFleet, size: 150, rounds: 10},
	{name: caseTrickle, size: 150, rounds: 5},
	{name: caseEtcd, size: 150, rounds: 3},
	{name: caseLargest, size: 200, rounds: 5},
	{name: caseBusy, size: 60, rounds: 5},
	{name: caseStock, size: 150, rounds: 2},
	{name: caseStall, size: 60, rounds: 10},
	{name: caseKill, size: 150, rounds: 1},
}

// Suite is the suite "recovery".
type Suite struct {
	clients         int
	mail            string
	electionTimeout time.Duration
}

// Flags implements bench.Suite.
func (s *Suite) Flags(flags *flag.FlagSet) {
	flags.IntVar(&s.clients, "clients", 0, "recovery: number of client nodes; 0 selects the default of each case")
	flags.StringVar(&s.mail, "mail", "", "recovery: mail policy of the nodes; empty selects the default")
	flags.DurationVar(&s.electionTimeout, "election-timeout", 0, "recovery: election timeout of the servers; 0 selects the default")
}

// Cases implements bench.Suite.
func (*Suite) Cases() (names []string) {
	for _, c := range scenarios {
		names = append(names, c.name)
	}
	return names
}

// Targets implements bench.Suite.
func (*Suite) Targets() []bench.Target {
	targets := []bench.Target{{Case: caseKill, Says: "0", Met: func(r bench.Result) bool { return r.Max == 0 }}}
	targets = append(targets, bench.Target{Case: caseTrickle, Says: "always under 30s", Met: func(r bench.Result) bool { return r.Max < 30 }})
	for _, name := range []string{caseFleet, caseLargest, caseBusy, caseStock, caseStall} {
		targets = append(targets, bench.Target{
			Case: name,
			Says: fmt.Sprint("always under ", recoveryLimit),
			Met:  func(r bench.Result) bool { return r.Max < recoveryLimit.Seconds() },
		})
	}
	return targets
}

// Run implements bench.Suite.
func (s *Suite) Run(ctx context.Context, out *bench.Printer, opts bench.Options) error {
	for _, c := range scenarios {
		if !opts.Wants(c.name) {
			continue
		}
		c.size = cmp.Or(s.clients, c.size)
		c.rounds = cmp.Or(opts.Rounds, c.rounds)
		c.mail = cluster.MailPolicy(s.mail)
		c.electionTimeout = s.electionTimeout

		run := c.runStalls
		if c.name == caseKill {
			run = c.runKills
		}
		row, err := run(ctx, bench.Result{Suite: "recovery", Case: c.name, Nodes: c.size, LowerIsBetter: true})
		if err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
		out.Print(row)
	}
	return nil
}

// runStalls counts a round that does not recover with the time after which it was given up.
func (c scenario) runStalls(ctx context.Context, row bench.Result) (bench.Result, error) {
	var seconds, calm, stalled, cores, clientCores, idle, trickle []float64
	recovered := 0
	memory := 0
	for len(seconds) < c.rounds {
		rounds, err := c.measureStalls(ctx, c.rounds-len(seconds))
		if err != nil {
			return row, err
		}

		for _, r := range rounds {
			seconds = append(seconds, r.recovery.Seconds())
			calm = append(calm, r.calm.messages)
			stalled = append(stalled, r.stalled.messages)
			cores = append(cores, r.calm.cores)
			clientCores = append(clientCores, r.calm.clientCores)
			idle = append(idle, r.entries.idle)
			trickle = append(trickle, r.entries.trickle)
			memory = max(memory, r.calm.memory, r.stalled.memory)
			if r.recovery < recoveryLimit {
				recovered++
			}
		}
	}

	median := func(samples []float64) float64 { return bench.Result{}.Of(samples).Ours }
	row.Unit = "s"
	row.Note = fmt.Sprintf("%d of %d recovered, after %.1f s; the servers use %.2f cores when calm, and up to %d MiB each",
		recovered, len(seconds), seconds, median(cores), memory)
	row.Note += fmt.Sprintf("; the clients use %.2f cores when calm", median(clientCores))
	if c.name == caseTrickle {
		row.Note += fmt.Sprintf("; %.0f Raft entries per second when idle, %.0f in a trickle", median(idle), median(trickle))
	}
	if c.name != caseEtcd {
		row.Note += fmt.Sprintf("; %.0f messages per second when calm, %.0f without a quorum", median(calm), median(stalled))
	}
	return row.Of(seconds), nil
}

func (c scenario) runKills(ctx context.Context, row bench.Result) (bench.Result, error) {
	var ended []float64
	for range c.rounds {
		terms, err := c.measureKill(ctx)
		if err != nil {
			return row, err
		}
		ended = append(ended, float64(terms))
	}

	row.Unit = "terms"
	row.Note = "that have ended"
	return row.Of(ended), nil
}
