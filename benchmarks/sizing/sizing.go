// Package sizing is the suite "sizing": what a cluster with default settings needs after it has run more jobs than its
// bucket can hold. The suite fails if a single job is refused.
package sizing

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/capacity"
	"github.com/catga/catga-go/jobs"
)

const (
	suiteName = "sizing"

	caseRate      = "sizing-rate"
	caseJobBytes  = "sizing-bytes-per-job"
	caseRetention = "sizing-retention"
	caseDisk      = "sizing-disk"
	caseMemory    = "sizing-server-memory"
	caseSearch    = "sizing-search"
	caseRestart   = "sizing-restart"

	defaultRounds = 3
	mib           = 1 << 20
)

// Suite is the suite "sizing".
type Suite struct {
	// Progress receives a line now and then. It may be nil.
	Progress io.Writer

	count, rate, bucketMiB int
	servers                func() int
}

// Flags implements bench.Suite.
func (s *Suite) Flags(flags *flag.FlagSet) {
	flags.IntVar(&s.count, "total", 5_000_000, "sizing: number of jobs to run")
	flags.IntVar(&s.bucketMiB, "bucket-mib", 0, "sizing: size limit of the jobs bucket in MiB; 0 selects the default")
	flags.IntVar(&s.rate, "max-rate", 10_000, "sizing: jobs per second; the bucket must hold two minutes of them")
	s.servers = bench.ServersFlag(flags)
}

// Cases implements bench.Suite.
func (*Suite) Cases() []string {
	return []string{caseRate, caseJobBytes, caseRetention, caseDisk, caseMemory, caseSearch, caseRestart}
}

// Targets implements bench.Suite.
func (*Suite) Targets() []bench.Target { return nil }

// Run implements bench.Suite.
func (s *Suite) Run(ctx context.Context, out *bench.Printer, opts bench.Options) error {
	if s.count < 1 || s.rate < 1 {
		return errors.New("-total and -max-rate must be positive")
	}
	servers, err := bench.StartServers(s.servers())
	if err != nil {
		return err
	}
	defer servers.Close()
	opts.Rounds = cmp.Or(opts.Rounds, defaultRounds)
	t := &trial{Suite: s, opts: opts, servers: servers, out: out}
	for _, step := range []func(context.Context) error{t.runJobs, t.measureServers, t.measureSearch, t.measureRestart} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// trial is one run of the suite.
type trial struct {
	*Suite
	opts    bench.Options
	servers *bench.Servers
	out     *bench.Printer
}

func (t *trial) print(name, unit, note string, samples ...float64) {
	if t.opts.Wants(name) {
		t.out.Print(bench.Result{
			Suite: suiteName, Case: name, Servers: len(t.servers.All()), Unit: unit, Note: note,
			LowerIsBetter: name != caseRate && name != caseRetention,
		}.Of(samples))
	}
}

// withNode calls do with a member whose handlers register adds, or with an observer if register is nil.
func (t *trial) withNode(ctx context.Context, register func(*cluster.Node), do func(*cluster.Node) error) error {
	nc, err := cluster.Dial(ctx, t.servers.URL())
	if err != nil {
		return err
	}
	defer nc.Close()
	limits := map[string]cluster.StreamLimits{"jobs": {MaxBytes: int64(t.bucketMiB) * mib}}
	n, err := cluster.New(nc, cluster.Config{Cluster: "bench", Streams: limits})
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

func (t *trial) runJobs(ctx context.Context) error {
	l := &load{count: int64(t.count), rate: int64(t.rate), progress: t.Progress}
	return t.withNode(ctx, l.register, func(n *cluster.Node) error {
		begin := time.Now()
		if err := l.run(ctx, n); err != nil {
			return err
		}
		t.print(caseRate, "jobs/s", fmt.Sprintf("%d jobs without a refusal, limited to %d per second; the slowest start took %v",
			t.count, t.rate, l.slowestStart().Round(time.Millisecond)), float64(t.count)/time.Since(begin).Seconds())
		bucket, err := n.Streams().Get(ctx, "jobs")
		if err != nil {
			return err
		}
		t.print(caseJobBytes, "bytes", fmt.Sprintf("per entry; %d entries take %d MiB of %d MiB",
			bucket.Messages, bucket.Bytes/mib, bucket.Limits.MaxBytes/mib), float64(bucket.Bytes)/float64(bucket.Messages))
		retention := capacity.NewMonitor(n.Conn(), n.Cluster()).Read(ctx).JobRetention
		t.print(caseRetention, "s", "effective retention of finished jobs at the end", retention.Effective.Seconds())
		return nil
	})
}

func (t *trial) measureServers(context.Context) error {
	usage, memoryErr := t.servers.Usage()
	disk, diskErr := t.servers.DiskBytes()
	if err := errors.Join(memoryErr, diskErr); err != nil {
		return err
	}
	n := float64(len(t.servers.All()))
	t.print(caseDisk, "MiB", "all files of one server at the end", float64(disk)/mib/n)
	t.print(caseMemory, "MiB", "resident memory of one server at the end", float64(usage.Memory)/mib/n)
	return nil
}

// measureSearch times the worst case, a filter that no job matches. Each sample has a new observer, as the catga
// command does.
func (t *trial) measureSearch(ctx context.Context) error {
	var samples []float64
	for range t.opts.Rounds {
		err := t.withNode(ctx, nil, func(n *cluster.Node) error {
			begin := time.Now()
			for f := (jobs.Filter{State: jobs.Failed}); ; {
				page, err := jobs.List(ctx, n, f)
				if err != nil || len(page.Jobs) > 0 {
					return cmp.Or(err, errors.New("a job has failed"))
				}
				if f.Cursor = page.Next; page.Next == "" {
					break
				}
			}
			samples = append(samples, time.Since(begin).Seconds()*1000)
			return nil
		})
		if err != nil {
			return fmt.Errorf("%s: %w", caseSearch, err)
		}
	}
	t.print(caseSearch, "ms", "a search of the whole bucket for failed jobs", samples...)
	return nil
}

func (t *trial) measureRestart(ctx context.Context) error {
	for _, s := range t.servers.All() {
		s.Kill()
	}
	begin := time.Now()
	if err := t.servers.Restart(); err != nil {
		return err
	}
	return t.withNode(ctx, nil, func(n *cluster.Node) error {
		if _, err := jobs.Result[string](ctx, n, jobID(int64(t.count))); err != nil {
			return fmt.Errorf("%s: %w", caseRestart, err)
		}
		took := time.Since(begin)
		usage, err := t.servers.Usage()
		t.print(caseRestart, "s", fmt.Sprintf("from SIGKILL of all servers until a result can be read; one then has %d MiB resident",
			usage.Memory/mib/int64(len(t.servers.All()))), took.Seconds())
		return err
	})
}
