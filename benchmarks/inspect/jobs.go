package inspect

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/jobs"
)

const (
	caseJobScan       = "jobs-scan"
	caseJobThroughput = "jobs-during-scan"

	// The rare jobs are the oldest ones, so that their first page has to cover the whole bucket.
	rareJobs  = 5
	customers = 1000
	starters  = 256
)

type export struct{ Fail bool }

// Kind implements cluster.Message.
func (export) Kind() string { return "export" }

type audit struct{}

// Kind implements cluster.Message.
func (audit) Kind() string { return "audit" }

type listCase struct {
	name   string
	filter jobs.Filter
	least  int // the number of jobs that the page has at any size
}

func listCases() []listCase {
	return []listCase{
		{"jobs-by-rare-state", jobs.Filter{State: jobs.Failed}, rareJobs},
		{"jobs-by-rare-kind", jobs.Filter{Kind: "audit"}, rareJobs},
		{"jobs-by-past-state", jobs.Filter{State: jobs.Waiting}, 0},
		{"jobs-by-state", jobs.Filter{State: jobs.Done}, 50},
		{"jobs-by-kind", jobs.Filter{Kind: "export"}, 50},
		{"jobs-by-label", jobs.Filter{Labels: map[string]string{"customer": "17"}}, 1},
	}
}

func jobPart() part {
	p := part{run: runJobs}
	for _, c := range listCases() {
		p.cases = append(p.cases, c.name)
		p.targets = append(p.targets,
			bench.Target{Case: c.name, Says: "under 300 ms", Met: func(r bench.Result) bool { return r.Max < 300 }})
	}
	p.cases = append(p.cases, caseJobScan, caseJobThroughput)
	p.targets = append(p.targets, bench.Target{
		Case: caseJobThroughput, Says: "at least 0.8 of the throughput without a search",
		Met: func(r bench.Result) bool { return *r.Ratio >= 0.8 },
	})
	return p
}

// jobLoad starts jobs and counts their runs.
type jobLoad struct {
	node             *cluster.Node
	started, handled atomic.Int64
}

func (l *jobLoad) register(n *cluster.Node) {
	l.node = n
	jobs.Handle(n, func(_ context.Context, m *cluster.Msg[export]) (int, error) {
		if l.handled.Add(1); m.Body.Fail {
			return 0, cluster.Permanent(errors.New("the export failed"))
		}
		return 1, nil
	}, cluster.Concurrency(starters))
	jobs.Handle(n, func(context.Context, *cluster.Msg[audit]) (int64, error) { return l.handled.Add(1), nil })
}

// run starts count jobs and waits until their handlers have run.
func (l *jobLoad) run(ctx context.Context, count int, m cluster.Message) error {
	var left atomic.Int64
	left.Store(int64(count))
	var all sync.WaitGroup
	errs := make([]error, starters)
	for i := range starters {
		all.Go(func() {
			for errs[i] == nil && left.Add(-1) >= 0 {
				n := l.started.Add(1)
				errs[i] = jobs.Start(ctx, l.node, "job-"+strconv.FormatInt(n, 10), cluster.Any(), m,
					jobs.Label("customer", strconv.FormatInt(n%customers, 10)))
			}
		})
	}
	all.Wait()
	if err := errors.Join(errs...); err != nil {
		return err
	}
	for l.handled.Load() < l.started.Load() && natsio.Sleep(ctx, time.Millisecond) {
	}
	return ctx.Err()
}

func runJobs(ctx context.Context, t *trial) error {
	var load jobLoad
	return t.withNode(ctx, load.register, func(n *cluster.Node) error {
		if err := errors.Join(load.run(ctx, rareJobs, audit{}), load.run(ctx, rareJobs, export{Fail: true}),
			load.run(ctx, t.size-2*rareJobs, export{})); err != nil {
			return err
		}
		// The last results are stored in the meantime. At full size, the server also evicts its cached blocks.
		natsio.Sleep(ctx, time.Second+min(time.Duration(t.size)*60*time.Microsecond, 12*time.Second))
		for _, c := range listCases() {
			if !t.Wants(c.name) {
				continue
			}
			if err := t.measureList(ctx, c, t.Rounds, "of "+strconv.Itoa(t.size)+" jobs"); err != nil {
				return err
			}
		}
		if !t.Wants(caseJobScan) && !t.Wants(caseJobThroughput) {
			return nil
		}
		if err := removeJobIndex(ctx, n); err != nil {
			return err
		}
		scan := listCase{caseJobScan, jobs.Filter{State: jobs.Failed}, rareJobs}
		if t.Wants(caseJobScan) {
			if err := t.measureList(ctx, scan, 1, "of "+strconv.Itoa(t.size)+" jobs without an index"); err != nil {
				return err
			}
		}
		if t.Wants(caseJobThroughput) {
			return t.measureJobThroughput(ctx, &load, scan.filter)
		}
		return nil
	})
}

// measureList times a first page. Each sample has a new observer, as the catga command does.
func (t *trial) measureList(ctx context.Context, c listCase, rounds int, note string) error {
	var samples []float64
	var worst bench.Cost
	for range rounds {
		err := t.withNode(ctx, nil, func(n *cluster.Node) error {
			cost, err := t.measure(func() error {
				begin := time.Now()
				page, err := jobs.List(ctx, n, c.filter)
				samples = append(samples, time.Since(begin).Seconds()*1000)
				if err == nil && len(page.Jobs) < c.least {
					err = fmt.Errorf("found %d jobs, want at least %d", len(page.Jobs), c.least)
				}
				return err
			})
			worst = bench.Cost{CPU: max(worst.CPU, cost.CPU), Memory: max(worst.Memory, cost.Memory)}
			return err
		})
		if err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
	}
	r := t.newResult(c.name, "ms", fmt.Sprintf("first page %s; at most %d ms of CPU, servers included, and %d MB",
		note, worst.CPU.Milliseconds(), worst.Memory>>20))
	r.LowerIsBetter = true
	t.out.Print(r.Of(samples))
	return nil
}

// removeJobIndex leaves the bucket as a release without an index would have written it.
func removeJobIndex(ctx context.Context, n *cluster.Node) error {
	names := wire.Cluster(n.Cluster())
	js, err := jetstream.New(n.Conn())
	if err != nil {
		return err
	}
	bucket, err := js.Stream(ctx, names.Stream(wire.Jobs))
	if err != nil {
		return err
	}
	state := bucket.CachedInfo().State
	for i := state.FirstSeq / wire.JobIndexSpan; i <= state.LastSeq/wire.JobIndexSpan; i++ {
		m, err := bucket.GetLastMsgForSubject(ctx, names.KeySubject(wire.Jobs, wire.JobIndexKey(i)))
		if err == nil {
			err = bucket.DeleteMsg(ctx, m.Sequence)
		}
		if err != nil && !errors.Is(err, jetstream.ErrMsgNotFound) {
			return err
		}
	}
	return nil
}

func (t *trial) measureJobThroughput(ctx context.Context, load *jobLoad, f jobs.Filter) error {
	count := t.size / 100
	return t.withNode(ctx, nil, func(observer *cluster.Node) error {
		r := t.newResult(caseJobThroughput, "jobs/s", "started and handled while a search has to scan")
		return t.compareThroughput(ctx, r, count,
			func() error { return load.run(ctx, count, export{}) },
			func(ctx context.Context) error {
				_, err := jobs.List(ctx, observer, f)
				return err
			})
	})
}
