package embedded

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/embedded/failover"
)

const (
	suiteName     = "embedded"
	defaultRounds = 10
)

const (
	caseFirst  = "start_to_first_message_ms"
	caseThree  = "three_servers_writable_s"
	caseStop   = "leader_stop_resume_s"
	caseKill   = "leader_kill_resume_s"
	caseCycles = "kill_cycles_lost"

	caseKillFast     = "leader_kill_fast_resume_s"
	caseCPULoad      = "elections_cpu_load"
	caseSlowSync     = "elections_slow_sync"
	caseNetworkDelay = "elections_network_delay"
	caseIdle         = "idle_cpu_percent"

	caseWriteOne        = "write_us"
	caseWriteOneLater   = "write_synced_later_us"
	caseWriteThree      = "write_three_us"
	caseWriteThreeLater = "write_three_synced_later_us"
)

// Suite is the suite "embedded".
type Suite struct {
	// Progress receives progress messages. It may be nil.
	Progress io.Writer
	cycles   int
	seed     uint64

	electionTimeout time.Duration
	window          time.Duration
	busyThreads     int
	syncDelay       time.Duration
	networkDelay    time.Duration
}

// Flags implements bench.Suite.
func (s *Suite) Flags(flags *flag.FlagSet) {
	flags.IntVar(&s.cycles, "cycles", 100, "embedded: number of times that one of three servers is killed under load")
	flags.Uint64Var(&s.seed, "seed", 0, "embedded: random seed for the kills under load; 0 picks one")
	flags.DurationVar(&s.electionTimeout, "election-timeout", failover.RecommendedElectionTimeout,
		"embedded: the short election timeout")
	flags.DurationVar(&s.window, "election-window", time.Minute, "embedded: how long to count elections and idle CPU")
	flags.IntVar(&s.busyThreads, "busy-threads", 8*runtime.NumCPU(), "embedded: spinning threads in "+caseCPULoad)
	flags.DurationVar(&s.syncDelay, "sync-delay", 50*time.Millisecond, "embedded: delay of each fsync in "+caseSlowSync)
	flags.DurationVar(&s.networkDelay, "network-delay", 50*time.Millisecond, "embedded: one-way delay in "+caseNetworkDelay)
}

// Cases implements bench.Suite. It omits the cases that cannot run on this machine.
func (s *Suite) Cases() []string {
	cases := []string{
		caseFirst, caseThree, caseStop, caseKill, caseKillFast, caseCycles,
		caseWriteOne, caseWriteOneLater, caseWriteThree, caseWriteThreeLater, caseIdle, caseCPULoad,
	}
	if runtime.GOOS == "linux" {
		cases = append(cases, caseNetworkDelay)
		if _, err := exec.LookPath("strace"); err == nil {
			cases = append(cases, caseSlowSync)
		}
	}
	return cases
}

// Targets implements bench.Suite.
func (s *Suite) Targets() []bench.Target {
	under := func(limit float64) func(bench.Result) bool {
		return func(r bench.Result) bool { return r.Samples > 0 && r.Ours < limit }
	}
	return []bench.Target{
		{Case: caseFirst, Says: "under 150 ms", Met: under(150)},
		{Case: caseThree, Says: "under 5 s", Met: under(5)},
		{Case: caseStop, Says: "under 1 s", Met: under(1)},
		{Case: caseKill, Says: "under 8 s, at most 12 s", Met: func(r bench.Result) bool {
			return r.Samples > 0 && r.Ours < 8 && r.Max < 12
		}},
		{Case: caseKillFast, Says: "at most 2 s", Met: func(r bench.Result) bool { return r.Samples > 0 && r.Max < 2 }},
		{Case: caseCycles, Says: "0", Met: func(r bench.Result) bool { return r.Samples > 0 && r.Ours == 0 }},
	}
}

// Run implements bench.Suite.
func (s *Suite) Run(ctx context.Context, out *bench.Printer, opts bench.Options) error {
	rounds := cmp.Or(opts.Rounds, defaultRounds)
	for _, c := range []struct {
		name string
		run  func(context.Context, int) (bench.Result, error)
	}{
		{caseFirst, s.first},
		{caseThree, s.three},
		{caseStop, s.stopLeader},
		{caseKill, s.killLeader(0)},
		{caseKillFast, s.killLeader(s.electionTimeout)},
		{caseCycles, s.killCycles},
		{caseWriteOne, writes(1, 0)},
		{caseWriteOneLater, writes(1, later)},
		{caseWriteThree, writes(3, 0)},
		{caseWriteThreeLater, writes(3, later)},
		{caseIdle, s.idleCPU},
		{caseCPULoad, s.electionsUnderCPULoad},
		{caseNetworkDelay, s.electionsWithNetworkDelay},
		{caseSlowSync, s.electionsWithSlowSyncs},
	} {
		if !opts.Wants(c.name) || !slices.Contains(s.Cases(), c.name) {
			continue
		}
		r, err := c.run(ctx, rounds)
		if err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
		r.Suite, r.Case, r.LowerIsBetter = suiteName, c.name, true
		out.Print(r)
	}
	return nil
}

func (s *Suite) say(format string, args ...any) {
	if s.Progress != nil {
		fmt.Fprintf(s.Progress, "embedded: "+format+"\n", args...)
	}
}

// first measures the startup of a standalone server with an empty directory.
func (s *Suite) first(_ context.Context, rounds int) (bench.Result, error) {
	var took []float64
	for range rounds {
		d, err := s.firstOnce()
		if err != nil {
			return bench.Result{}, err
		}
		took = append(took, float64(d.Microseconds())/1e3)
	}
	return bench.Result{
		Unit: "ms", Servers: 1,
		Note: "from process start until its node has joined, and has stored, synced and handled a message",
	}.Of(took), nil
}

func (s *Suite) firstOnce() (_ time.Duration, err error) {
	dir, err := os.MkdirTemp("", "catga-bench-")
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	m := &machine{cfg: serverConfig{Config: embedded.Config{Dir: filepath.Join(dir, "d")}, Node: true}}
	defer m.kill()
	begin := time.Now()
	if err := m.again(); err != nil {
		return 0, err
	}
	took := time.Since(begin)
	return took, m.stop()
}

// three measures the startup of a cluster of three servers with empty directories.
func (s *Suite) three(_ context.Context, rounds int) (bench.Result, error) {
	var took []float64
	for range rounds {
		t, err := newTrio(0)
		if err != nil {
			return bench.Result{}, err
		}
		d, err := t.start()
		t.close()
		if err != nil {
			return bench.Result{}, err
		}
		took = append(took, d.Seconds())
	}
	return bench.Result{
		Unit: "s", Servers: 3,
		Note: "empty directories; from starting the last process until all three accept writes",
	}.Of(took), nil
}

// stopLeader measures a graceful shutdown of the server that leads the work stream.
func (s *Suite) stopLeader(ctx context.Context, rounds int) (bench.Result, error) {
	return s.withoutLeader(ctx, rounds, 0, "longest gap between sends after Close of the work stream's leader",
		func(m *machine) error { return m.stop() })
}

// killLeader measures a crash of the server that leads the work stream. A timeout of 0 selects the default.
func (s *Suite) killLeader(timeout time.Duration) func(context.Context, int) (bench.Result, error) {
	note := "longest gap between sends after SIGKILL of the work stream's leader"
	if timeout != 0 {
		note += fmt.Sprintf(", with an election timeout of %v", timeout)
	}
	return func(ctx context.Context, rounds int) (bench.Result, error) {
		return s.withoutLeader(ctx, rounds, timeout, note, func(m *machine) error { m.kill(); return nil })
	}
}

// withoutLeader repeatedly stops the leader with end while a node sends.
func (s *Suite) withoutLeader(ctx context.Context, rounds int, electionTimeout time.Duration, note string,
	end func(*machine) error,
) (bench.Result, error) {
	t, err := newTrio(0)
	if err != nil {
		return bench.Result{}, err
	}
	defer t.close()
	t.setElectionTimeout(electionTimeout)
	if _, err := t.start(); err != nil {
		return bench.Result{}, err
	}
	l, err := newLoad(ctx, t.url(), 1, between)
	if err != nil {
		return bench.Result{}, err
	}
	defer l.close()
	var took []float64
	for range rounds {
		leader, err := l.leader(ctx)
		if err != nil {
			return bench.Result{}, err
		}
		m, err := t.named(leader)
		if err != nil {
			return bench.Result{}, err
		}
		l.forget()
		if err := end(m); err != nil {
			return bench.Result{}, err
		}
		pause, err := l.longest(ctx, resumed)
		if err != nil {
			return bench.Result{}, err
		}
		s.say("without %s: %v", leader, pause)
		took = append(took, pause.Seconds())
		if err := m.again(); err != nil {
			return bench.Result{}, err
		}
		if err := l.complete(ctx); err != nil {
			return bench.Result{}, err
		}
	}
	err = l.verify(ctx)
	s.say("%v", l)
	return bench.Result{Unit: "s", Servers: 3, Note: note}.Of(took), err
}

// resumed is how long sends must succeed without interruption before an outage counts as over.
const resumed = 2 * time.Second

// killCycles repeatedly kills one of three servers under load, and counts the lost messages.
func (s *Suite) killCycles(ctx context.Context, _ int) (bench.Result, error) {
	const senders = 4
	seed := cmp.Or(s.seed, rand.Uint64())
	random := rand.New(rand.NewPCG(seed, 0))
	t, err := newTrio(0)
	if err != nil {
		return bench.Result{}, err
	}
	defer t.close()
	if _, err := t.start(); err != nil {
		return bench.Result{}, err
	}
	l, err := newLoad(ctx, t.url(), senders, between)
	if err != nil {
		return bench.Result{}, err
	}
	defer l.close()
	begin := time.Now()
	for n := range s.cycles {
		m := t.machines[random.IntN(len(t.machines))]
		m.kill()
		// The downtime ranges from a moment to longer than a leader election.
		if err := pause(ctx, time.Duration(random.Int64N(int64(8*time.Second)))/time.Duration(1+random.IntN(4))); err != nil {
			return bench.Result{}, err
		}
		if err := m.again(); err != nil {
			return bench.Result{}, fmt.Errorf("cycle %d, seed %d: %w", n+1, seed, err)
		}
		if (n+1)%10 == 0 {
			s.say("%d kills in %v: %v", n+1, time.Since(begin).Round(time.Second), l)
		}
	}
	lost, err := l.lost(ctx)
	if err != nil {
		return bench.Result{}, fmt.Errorf("seed %d: %w", seed, err)
	}
	return bench.Result{Unit: "msgs", Servers: 3, Note: fmt.Sprintf(
		"%d cycles of SIGKILL and restart of one of three servers under load, seed %d: %v", s.cycles, seed, l)}.Of([]float64{float64(lost)}), nil
}

// pause waits for d, or until ctx is done.
func pause(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
