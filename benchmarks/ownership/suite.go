package ownership

import (
	"cmp"
	"context"
	"flag"
	"fmt"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/cluster"
)

const suiteName = "ownership"

const (
	caseLeaderKilled = "leader_killed_ms"
	caseLeaderLeft   = "leader_left_ms"
	caseLock         = "lock_free_name"
	caseJoin         = "key_wait_join_ms"
	caseWorker       = "key_wait_worker_killed_ms"
	caseConductor    = "key_wait_conductor_killed_ms"
	caseRate         = "keys_per_s"
	caseSpread1k     = "spread_1k"
	caseSpread10k    = "spread_10k"
)

// Suite is the suite "ownership".
type Suite struct{ servers func() int }

// Flags implements bench.Suite.
func (s *Suite) Flags(flags *flag.FlagSet) { s.servers = bench.ServersFlag(flags) }

// Cases implements bench.Suite.
func (s *Suite) Cases() []string {
	return []string{
		caseLeaderKilled, caseLeaderLeft, caseLock, caseJoin, caseWorker, caseConductor, caseRate, caseSpread1k, caseSpread10k,
	}
}

// Targets implements bench.Suite.
func (s *Suite) Targets() []bench.Target {
	under := func(most float64) func(bench.Result) bool {
		return func(r bench.Result) bool { return r.Samples > 0 && r.Ours < most }
	}
	one := func(r bench.Result) bool { return r.Servers == 1 }
	several := func(r bench.Result) bool { return r.Servers > 1 }
	return append([]bench.Target{
		{Case: caseLeaderKilled, Says: "under 900 ms", Applies: one, Met: under(900)},
		{Case: caseLeaderKilled, Says: "under 1 s", Applies: several, Met: under(1000)},
		{Case: caseLeaderLeft, Says: "under 50 ms", Applies: one, Met: under(50)},
		{Case: caseLeaderLeft, Says: "under 150 ms", Applies: several, Met: under(150)},
		{Case: caseLock, Says: "under 2 writes", Met: func(r bench.Result) bool { return r.Ratio != nil && *r.Ratio < 2 }},
		{Case: caseJoin, Says: "under 150 ms", Met: under(150)},
		{Case: caseWorker, Says: "under 1 s", Met: under(1000)},
		{Case: caseConductor, Says: "under 1.2 s", Met: under(1200)},
		{Case: caseRate, Says: "more than 8,000/s", Applies: one, Met: func(r bench.Result) bool { return r.Ours > 8000 }},
	}, listSpreadTargets()...)
}

// Run implements bench.Suite.
func (s *Suite) Run(ctx context.Context, out *bench.Printer, opts bench.Options) error {
	n := s.servers()
	if n != 1 && n != 3 {
		return fmt.Errorf("-servers %d: use 1, or 3 for a cluster", n)
	}
	r := &run{out: out, opts: opts}
	unsynced := func() (*bench.Servers, error) { return bench.StartServers(n) }
	if err := r.measureOn(ctx, unsynced, r.measureLead, r.measureLock, r.measureKeys); err != nil {
		return err
	}
	synced := func() (*bench.Servers, error) { return bench.StartSyncedServers(n, 0) }
	for _, c := range spreadCases {
		if !opts.Wants(c.name) {
			continue
		}
		if err := r.measureOn(ctx, synced, func(ctx context.Context) error { return r.measureSpread(ctx, c) }); err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
	}
	return nil
}

// measureOn runs measurements on new servers.
func (r *run) measureOn(ctx context.Context, start func() (*bench.Servers, error), measures ...func(context.Context) error) error {
	servers, err := start()
	if err != nil {
		return err
	}
	defer servers.Close()
	nc, err := cluster.Dial(ctx, servers.URL())
	if err != nil {
		return err
	}
	defer nc.Close()
	caller, err := cluster.New(nc, cluster.Config{Cluster: clusterName, Node: "caller"})
	if err != nil {
		return err
	}
	defer caller.Close()
	if err := caller.Join(ctx); err != nil {
		return err
	}
	r.servers, r.nc, r.caller = servers, nc, caller
	for _, measure := range measures {
		if err := measure(ctx); err != nil {
			return err
		}
	}
	return nil
}

// run is one run of the suite.
type run struct {
	servers *bench.Servers
	nc      *nats.Conn
	caller  *cluster.Node // sends messages and acquires locks
	started int           // number of nodes started
	out     *bench.Printer
	opts    bench.Options
}

// rounds returns the number of samples for a case whose default is standard.
func (r *run) rounds(standard int) int { return cmp.Or(r.opts.Rounds, standard) }

func (r *run) print(result bench.Result) {
	result.Suite, result.Servers = suiteName, len(r.servers.All())
	r.out.Print(result)
}
