// Package inspect is the suite "inspect": how quickly an operator finds something in a large cluster, and how much a
// search slows down the handlers.
package inspect

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/cluster"
)

const (
	suiteName     = "inspect"
	defaultRounds = 3
	minSize       = 100
)

// part is a group of cases that share their data. Each part gets servers of its own.
type part struct {
	cases   []string
	targets []bench.Target
	run     func(context.Context, *trial) error
}

func parts() []part { return []part{jobPart(), queuedPart()} }

// Suite is the suite "inspect".
type Suite struct {
	size    int
	servers func() int
}

// Flags implements bench.Suite.
func (s *Suite) Flags(flags *flag.FlagSet) {
	flags.IntVar(&s.size, "stored", 200_000, "inspect: number of jobs or messages to search")
	s.servers = bench.ServersFlag(flags)
}

// Cases implements bench.Suite.
func (*Suite) Cases() (cases []string) {
	for _, p := range parts() {
		cases = append(cases, p.cases...)
	}
	return cases
}

// Targets implements bench.Suite.
func (*Suite) Targets() (targets []bench.Target) {
	for _, p := range parts() {
		targets = append(targets, p.targets...)
	}
	return targets
}

// Run implements bench.Suite.
func (s *Suite) Run(ctx context.Context, out *bench.Printer, opts bench.Options) error {
	if s.size < minSize {
		return fmt.Errorf("-stored %d: use at least %d", s.size, minSize)
	}
	opts.Rounds = cmp.Or(opts.Rounds, defaultRounds)
	for _, p := range parts() {
		if !slices.ContainsFunc(p.cases, opts.Wants) {
			continue
		}
		servers, err := bench.StartServers(s.servers())
		if err != nil {
			return err
		}
		err = p.run(ctx, &trial{Options: opts, size: s.size, servers: servers, out: out})
		servers.Close()
		if err != nil {
			return err
		}
	}
	return nil
}

// trial is the environment of a part.
type trial struct {
	bench.Options
	size    int
	servers *bench.Servers
	out     *bench.Printer
}

// withNode calls do with a member whose handlers register adds, or with an observer if register is nil.
func (t *trial) withNode(ctx context.Context, register func(*cluster.Node), do func(*cluster.Node) error) error {
	nc, err := cluster.Dial(ctx, t.servers.URL())
	if err != nil {
		return err
	}
	defer nc.Close()
	n, err := cluster.New(nc, cluster.Config{Cluster: "bench"})
	if err != nil {
		return err
	}
	defer n.Close()
	enter := n.Observe
	if register != nil {
		register(n)
		enter = n.Join
	}
	if err := enter(ctx); err != nil {
		return err
	}
	return do(n)
}

// measure returns the CPU time that this process and the servers use during do, and the memory of this process.
func (t *trial) measure(do func() error) (bench.Cost, error) {
	for _, s := range t.servers.All() {
		if err := s.StartMeter(); err != nil {
			return bench.Cost{}, err
		}
	}
	meter := bench.StartMeter()
	err := do()
	cost := meter.Stop()
	for _, s := range t.servers.All() {
		used, stopErr := s.StopMeter()
		cost.CPU, err = cost.CPU+used.CPU, errors.Join(err, stopErr)
	}
	return cost, err
}

func (t *trial) newResult(name, unit, note string) bench.Result {
	return bench.Result{Suite: suiteName, Case: name, Servers: len(t.servers.All()), Unit: unit, Note: note}
}
