package workflows

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/benchmarks/workflows/workload"
	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/jobs"
)

// The jobs of the suite.
type (
	approval struct{}
	sleeper  struct{}
	flaky    struct{} // fails once
	child    struct{}
	rows     struct{ N int }
	parent   struct{ N int }
)

func (approval) Kind() string { return "approval" }
func (sleeper) Kind() string  { return "sleeper" }
func (flaky) Kind() string    { return "flaky" }
func (child) Kind() string    { return "child" }
func (rows) Kind() string     { return "rows" }
func (parent) Kind() string   { return "parent" }

// concurrency is the number of concurrent starts, and of handler slots.
const concurrency = 64

// trial is one run of the suite. Its node is both the client and the only worker.
type trial struct {
	*Suite
	node    *cluster.Node
	cluster *bench.Servers
	out     *bench.Printer
	rounds  int

	reached    chan time.Time // when the handler of approval began, or had its signal
	parentRuns atomic.Int64
}

func newTrial(s *Suite, n *cluster.Node, servers *bench.Servers, out *bench.Printer, rounds int) *trial {
	t := &trial{Suite: s, node: n, cluster: servers, out: out, rounds: rounds, reached: make(chan time.Time, 1)}
	jobs.Handle(n, func(ctx context.Context, _ *cluster.Msg[approval]) (bool, error) {
		approved, err := jobs.AwaitSignal[bool](ctx, "approval", time.Hour)
		select {
		case t.reached <- time.Now():
		default:
		}
		return approved, err
	})
	jobs.Handle(n, func(ctx context.Context, _ *cluster.Msg[sleeper]) (bool, error) {
		return true, jobs.Sleep(ctx, "trial", 30*24*time.Hour)
	}, cluster.Concurrency(concurrency))
	jobs.Handle(n, func(_ context.Context, m *cluster.Msg[flaky]) (int, error) {
		if m.Attempt == 1 {
			return 0, errors.New("the first attempt fails")
		}
		return 1, nil
	}, cluster.Retry(cluster.RetryPolicy{Min: time.Second, Max: time.Second}))
	jobs.Handle(n, func(context.Context, *cluster.Msg[child]) (int, error) { return 1, nil }, cluster.Concurrency(concurrency))
	jobs.Handle(n, handleRows)
	jobs.Handle(n, t.handleParent, cluster.TimeLimit(-1))
	return t
}

func handleRows(ctx context.Context, m *cluster.Msg[rows]) (int, error) {
	for i := range m.Body.N {
		_, err := jobs.Step(ctx, fmt.Sprint("row ", i), func(context.Context) (string, error) { return strings.Repeat("x", 200), nil })
		if err != nil {
			return 0, err
		}
	}
	return m.Body.N, nil
}

func (t *trial) handleParent(ctx context.Context, m *cluster.Msg[parent]) (sum int, err error) {
	t.parentRuns.Add(1)
	ids := make([]string, m.Body.N)
	for i := range ids {
		ids[i] = fmt.Sprint(m.ID, "/", i)
	}
	_, err = jobs.Step(ctx, "start", func(ctx context.Context) (bool, error) {
		// The children are paused so that the parent has to wait for all of them.
		return true, errors.Join(t.node.Pause(child{}.Kind()),
			workload.ForEach(len(ids), concurrency, func(i int) error { return jobs.Start(ctx, t.node, ids[i], cluster.Any(), child{}) }))
	})
	if err != nil {
		return 0, err
	}
	err = errors.Join(jobs.AwaitJobs(ctx, ids...), t.node.Resume(child{}.Kind()))
	for i := 0; i < len(ids) && err == nil; i++ {
		var one int
		one, err = jobs.Result[int](ctx, t.node, ids[i])
		sum += one
	}
	return sum, err
}

func (t *trial) print(name, unit, note string, ours []float64, baseline string, theirs []float64) {
	r := bench.Result{Suite: suiteName, Case: name, Servers: t.servers(), Unit: unit, LowerIsBetter: true, Note: note}
	t.out.Print(r.Of(ours).Beside(baseline, theirs))
}

func toMillis(d time.Duration) float64 { return d.Seconds() * 1000 }

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// runJob runs a job to its end, and checks its result.
func (t *trial) runJob(ctx context.Context, m cluster.Message, want int) error {
	id := rand.Text()
	if err := jobs.Start(ctx, t.node, id, cluster.Any(), m); err != nil {
		return err
	}
	got, err := jobs.Result[int](ctx, t.node, id)
	if err == nil && got != want {
		err = fmt.Errorf("the job returned %d instead of %d", got, want)
	}
	return err
}

// timeUntilHandler returns the milliseconds from the call of f until the handler of approval is reached.
func (t *trial) timeUntilHandler(ctx context.Context, f func() error) (float64, error) {
	begin := time.Now()
	if err := f(); err != nil {
		return 0, err
	}
	select {
	case reached := <-t.reached:
		return toMillis(reached.Sub(begin)), sleep(ctx, 30*time.Millisecond) // The job suspends or finishes meanwhile.
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

func (t *trial) measureSignal(ctx context.Context) error {
	var starts, signals []float64
	for round := range t.rounds + 1 {
		id := rand.Text()
		start, err := t.timeUntilHandler(ctx, func() error { return jobs.Start(ctx, t.node, id, cluster.Any(), approval{}) })
		if err != nil {
			return err
		}
		signal, err := t.timeUntilHandler(ctx, func() error { return jobs.Signal(ctx, t.node, id, "approval", true) })
		if err != nil {
			return err
		}
		if round > 0 { // The first round creates the streams.
			starts, signals = append(starts, start), append(signals, signal)
		}
	}
	t.print(caseSignal, "ms", "from Signal to the resumed handler, and from Start to the handler", signals, "start", starts)
	return nil
}

func (t *trial) measureSteps(ctx context.Context) error {
	var kilobytes [2]float64
	var took time.Duration
	for i, n := range []int{t.steps / 10, t.steps} {
		before, begin := t.node.Conn().Stats(), time.Now()
		if err := t.runJob(ctx, rows{n}, n); err != nil {
			return err
		}
		after := t.node.Conn().Stats()
		kilobytes[i], took = float64(after.InBytes+after.OutBytes-before.InBytes-before.OutBytes)/1e3/float64(n), time.Since(begin)
	}
	note := fmt.Sprintf("traffic per step; %d steps of 200 bytes took %v", t.steps, took.Round(time.Millisecond))
	t.print(caseSteps, "kB", note, kilobytes[1:], "a tenth", kilobytes[:1])
	return nil
}

func (t *trial) measureChildren(ctx context.Context) error {
	var cpu [2]float64
	var took time.Duration
	for i, n := range []int{t.children / 10, t.children} {
		t.parentRuns.Store(0)
		before, begin := bench.ProcessorTime(), time.Now()
		if err := t.runJob(ctx, parent{n}, n); err != nil {
			return err
		}
		cpu[i], took = toMillis(bench.ProcessorTime()-before)/float64(n), time.Since(begin)
	}
	note := fmt.Sprintf("node CPU time per child; %d children took %v, and the parent ran %d times",
		t.children, took.Round(time.Millisecond), t.parentRuns.Load())
	t.print(caseChildren, "ms", note, cpu[1:], "a tenth", cpu[:1])
	return nil
}
