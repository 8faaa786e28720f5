package membership

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
)

const (
	suiteName = "membership"
	// manyNodes is the smallest cluster for which scaleCases are the default.
	manyNodes = 100
	// mostPeers is the largest cluster that is compared with memberlist.
	mostPeers = 50
)

// Suite measures membership.
type Suite struct {
	// Progress receives progress messages.
	Progress io.Writer

	nodes   *string
	servers func() int
	slow    *int
	cut     *time.Duration
	idle    *time.Duration
	peers   *bool
	atOnce  *int
	profile *string
}

// Flags implements bench.Suite.
func (s *Suite) Flags(flags *flag.FlagSet) {
	s.nodes = flags.String("nodes", "20", "membership: comma-separated cluster sizes")
	s.servers = bench.ServersFlag(flags)
	s.slow = flags.Int("slow-rounds", 5, "membership: number of samples for cases that take seconds")
	s.cut = flags.Duration("cut", time.Minute, "membership: duration of the partition between a member and its server")
	s.idle = flags.Duration("idle", 40*time.Second, "membership: how long an idle cluster is measured")
	s.atOnce = flags.Int("at-once", 64, "membership: number of members of a large cluster that join concurrently")
	s.profile = flags.String("serverprofile", "", "membership: with 100 or more members, write server CPU profiles to PREFIX.size.phase.server")
	s.peers = flags.Bool("peers", true, "membership: compare with memberlist, up to 50 members")
}

// Cases implements bench.Suite.
func (s *Suite) Cases() []string {
	return append(strings.Split(smallCases, ","), "crash_100_seen_by_all", "restart_all_true_again", "idle_cpu_cores", "server_mb", "msgs_per_s")
}

const (
	smallCases = "form,join_seen_by_all,update_seen_by_all,leave_seen_by_all,crash_seen_by_all,hang_seen_by_all,restart_same_name,rejoin_after_partition,false_deaths"
	scaleCases = "form,crash_100_seen_by_all,restart_all_true_again,idle_cpu_cores,server_mb,msgs_per_s,false_deaths"
)

// Run implements bench.Suite. It measures each cluster size in -nodes.
func (s *Suite) Run(ctx context.Context, out *bench.Printer, opts bench.Options) error {
	if s.servers() < 1 || s.servers() == 2 || s.servers() > 5 {
		return fmt.Errorf("-servers %d: use 1, or 3 to 5 for a cluster", s.servers())
	}
	if *s.slow < 1 {
		return fmt.Errorf("-slow-rounds %d: must be at least 1", *s.slow)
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
	return nil
}

// size measures one cluster size.
func (s *Suite) size(ctx context.Context, out *bench.Printer, opts bench.Options, n int) error {
	if err := filesFor(n); err != nil {
		return err
	}
	if len(opts.Cases) == 0 {
		opts.Cases = strings.Split(smallCases, ",")
		if n >= manyNodes {
			opts.Cases = strings.Split(scaleCases, ",")
		}
	}
	servers, err := bench.StartServers(s.servers())
	if err != nil {
		return err
	}
	defer servers.Close()
	r := &run{
		Suite: s, ctx: ctx, out: out, opts: opts, n: n, at: servers, deaths: newDeaths(s.Progress),
	}
	if err := r.small(); err != nil {
		return err
	}
	if err := r.scale(); err != nil {
		return err
	}
	if opts.Wants("false_deaths") {
		r.print("false_deaths", "", measured{samples: []float64{float64(r.deaths.count())}, note: "live members that Catga declared dead during the whole run"}, r.peerDeaths)
	}
	return nil
}

// run is the measurement of one cluster size.
type run struct {
	*Suite
	ctx    context.Context
	out    *bench.Printer
	opts   bench.Options
	n      int
	at     *bench.Servers
	deaths *deaths
	// peerDeaths holds the false positives of memberlist, if it was measured.
	peerDeaths measured
}

// say prints a progress message.
func (r *run) say(format string, args ...any) {
	fmt.Fprintf(r.Progress, "%s %d nodes: "+format+"\n", append([]any{time.Now().Format("15:04:05"), r.n}, args...)...)
}

// rounds returns the number of samples for cases that take less than a second.
func (r *run) rounds() int { return cmp.Or(r.opts.Rounds, 20) }

// print prints the result of one case together with that of memberlist.
func (r *run) print(name, unit string, ours, theirs measured) {
	result := bench.Result{Suite: suiteName, Case: name, Nodes: r.n, Servers: r.servers(), Unit: cmp.Or(unit, "count"), LowerIsBetter: true}
	result = result.Of(ours.samples).Beside(peerName, theirs.samples)
	result.Note = ours.note
	if theirs.note != "" {
		result.Note += "; " + theirs.note
	}
	r.out.Print(result)
}
