package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/jobs"
)

const day = 24 * time.Hour

// flow is the message of the jobs that wait.
type flow struct{ Data string }

func (flow) Kind() string { return "flow" }

type flowFunc[R any] func(ctx context.Context, n *cluster.Node, id string) (R, error)

// handleFlows registers h with a single slot, so that a waiting job that held its slot would block the test.
func handleFlows[R any](h flowFunc[R], opts ...cluster.HandleOption) func(*cluster.Node) {
	return func(n *cluster.Node) {
		jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[flow]) (R, error) { return h(ctx, n, m.ID) },
			append([]cluster.HandleOption{cluster.Concurrency(1), cluster.Retry(cluster.RetryPolicy{Retries: 1})}, opts...)...)
	}
}

func newFlowCluster[R any](t *testing.T, h flowFunc[R]) (*clustertest.Cluster, *cluster.Node) {
	natstest.Scenario(t)
	t.Parallel()
	c := clustertest.New(t)
	return c, c.Node("n", handleFlows(h))
}

func startFlows(t *testing.T, n *cluster.Node, to cluster.Target, ids ...string) {
	t.Helper()
	for _, id := range ids {
		if err := jobs.Start(t.Context(), n, id, to, flow{}); err != nil {
			t.Fatal(err)
		}
	}
}

// wantFlow checks the state of a job, and that its result, error or wait contains text.
func wantFlow(t *testing.T, n *cluster.Node, id string, state jobs.State, text string) {
	t.Helper()
	j, err := jobs.Get(t.Context(), n, id)
	if got := string(j.Result) + j.Error + j.WaitsFor; err != nil || j.State != state || !strings.Contains(got, text) {
		t.Errorf("job %s is %s with %.300q (%v), want %s with %q", id, j.State, got, err, state, text)
	}
}

// countingStep is a step that counts its executions.
func countingStep(ctx context.Context, name string, runs *atomic.Int64) (int64, error) {
	return jobs.Step(ctx, name, func(context.Context) (int64, error) { return runs.Add(1), nil })
}

func openStream(t *testing.T, n *cluster.Node, s wire.Stream) jetstream.Stream {
	t.Helper()
	js, _ := jetstream.New(n.Conn())
	stream, err := js.Stream(t.Context(), wire.Cluster(n.Cluster()).Stream(s))
	if err != nil {
		t.Fatal(err)
	}
	return stream
}

func countTimers(t *testing.T, n *cluster.Node) int {
	t.Helper()
	names := wire.Cluster(n.Cluster())
	info, err := openStream(t, n, wire.Waits).Info(t.Context(), jetstream.WithSubjectFilter(names.Subject(wire.Timer, ">")))
	if err != nil {
		t.Fatal(err)
	}
	delete(info.State.Subjects, names.Subject(wire.Timer, wire.BarrierKey))
	return len(info.State.Subjects)
}

func TestSleepForThirtyDays(t *testing.T) {
	var runs atomic.Int64
	c, n := newFlowCluster(t, func(ctx context.Context, _ *cluster.Node, _ string) (int64, error) {
		if _, err := countingStep(ctx, "welcome", &runs); err != nil {
			return 0, err
		}
		if err := jobs.Sleep(ctx, "trial", 30*day); err != nil {
			return 0, err
		}
		return countingStep(ctx, "bill", &runs)
	})
	begin := time.Now()
	startFlows(t, n, cluster.Any(), "a")
	startFlows(t, n, cluster.Key("k"), "b", "c") // c can run only if b has released the key.
	startFlows(t, n, cluster.To("n"), "d")
	c.Advance(29 * day)
	wantFlow(t, n, "c", jobs.Waiting, "sleep trial")
	if later := openStream(t, n, wire.Later).CachedInfo().State.Msgs; runs.Load() != 4 || later > 0 {
		t.Errorf("%d steps have run, and LATER has %d messages", runs.Load(), later)
	}
	c.Advance(day + time.Minute)
	t.Log("30 days took", time.Since(begin))
	for _, id := range []string{"a", "b", "c", "d"} {
		if j, _ := jobs.Get(t.Context(), n, id); j.State != jobs.Done || j.Attempt != 1 || j.WaitsFor != "" {
			t.Errorf("%+v", j)
		}
	}
	if failed := n.Stats()[0].Failed; runs.Load() != 8 || failed > 0 || len(clustertest.Failed[flow](c)) > 0 {
		t.Errorf("%d steps, %d failures", runs.Load(), failed)
	}
}

func TestSignals(t *testing.T) {
	c, n := newFlowCluster(t, func(ctx context.Context, _ *cluster.Node, id string) (string, error) {
		who, err := jobs.AwaitSignal[string](ctx, "approval", map[bool]time.Duration{false: 3 * day, true: math.MaxInt64}[id == "patient"])
		if errors.Is(err, jobs.ErrTimeout) && id != "unhandled" {
			who, err = "nobody", nil
		}
		if err != nil {
			return "", err
		}
		return who, jobs.Sleep(ctx, "after", 10*day)
	})
	signal := func(id string, value any, want error) {
		t.Helper()
		if err := jobs.Signal(t.Context(), n, id, "approval", value); !errors.Is(err, want) {
			t.Errorf("signal to %s: %v, want %v", id, err, want)
		}
	}
	if err := jobs.Start(t.Context(), n, "early", cluster.Any(), flow{}, cluster.After(time.Hour)); err != nil {
		t.Fatal(err)
	}
	signal("early", "first", nil)
	startFlows(t, n, cluster.Any(), "late", "unhandled", "canceled", "mistyped", "patient")
	startFlows(t, n, cluster.Key("k"), "in time")
	c.Advance(day)
	signal("in time", strings.Repeat("x", 1<<20), cluster.ErrTooLarge)
	signal("in time", "second", nil)
	signal("in time", "second", nil)
	signal("in time", "other", cluster.ErrDuplicate)
	signal("unknown", "other", jobs.ErrNotFound)
	signal("mistyped", 7, nil)
	if err := jobs.Cancel(t.Context(), n, "canceled"); err != nil {
		t.Fatal(err)
	}
	signal("canceled", "other", jobs.ErrEnded)
	c.Settle()
	wantFlow(t, n, "in time", jobs.Waiting, "sleep after")
	wantFlow(t, n, "mistyped", jobs.Waiting, "does not match the type")
	if timers := countTimers(t, n); timers != 6 {
		t.Errorf("%d timers for six waiting jobs", timers)
	}
	c.Advance(3 * day)
	signal("late", "other", jobs.ErrTimeout)
	c.Advance(10 * day)
	signal("in time", "second", nil)
	wantFlow(t, n, "early", jobs.Done, "first")
	wantFlow(t, n, "in time", jobs.Done, "second")
	wantFlow(t, n, "late", jobs.Done, "nobody")
	wantFlow(t, n, "patient", jobs.Waiting, "signal approval")
	wantFlow(t, n, "mistyped", jobs.Done, "nobody")
	_, err := jobs.Result[string](t.Context(), n, "unhandled")
	if failed, ok := errors.AsType[*cluster.HandlerError](err); !ok || failed.Code != 408 {
		t.Errorf("got %v, want code 408", err)
	}
}

// The signal is stored while the handler runs, so only the job's own look after storing its timer can find it.
func TestSignalJustBeforeTheJobSuspends(t *testing.T) {
	c, n := newFlowCluster(t, func(ctx context.Context, n *cluster.Node, id string) (int, error) {
		if err := jobs.Sleep(ctx, "first", time.Hour); err != nil {
			return 0, err
		}
		if err := jobs.Signal(ctx, n, id, "go", 7); err != nil {
			return 0, err
		}
		return jobs.AwaitSignal[int](ctx, "go", day)
	})
	startFlows(t, n, cluster.Any(), "x")
	c.Advance(2 * time.Hour)
	wantFlow(t, n, "x", jobs.Done, "7")
}

func TestSuspendedJobOutlivesItsNode(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		register := handleFlows(func(ctx context.Context, n *cluster.Node, _ string) (string, error) {
			return n.ID(), jobs.Sleep(ctx, "pause", 10*time.Second)
		})
		a := c.Node("a", register)
		bystander := c.Node("b", register) // It has never suspended a job, and must learn that there are timers.
		if err := bystander.Pause("flow"); err != nil {
			t.Fatal(err)
		}
		startFlows(t, a, cluster.Any(), "x")
		c.Settle()
		c.Kill("a")
		if err := bystander.Resume("flow"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(15 * time.Second) // The server fires the timer.
		wantFlow(t, bystander, "x", jobs.Done, `"b"`)

		startFlows(t, bystander, cluster.Any(), "y")
		c.Settle()
		c.Kill("b")
		newcomer := c.Node("c", register)
		time.Sleep(15 * time.Second) // The server fires the timer.
		wantFlow(t, newcomer, "y", jobs.Done, `"c"`)
	})
}

func TestMisuseOfWaits(t *testing.T) {
	var runs atomic.Int64
	sleep := func(ctx context.Context) error { return jobs.Sleep(ctx, "x", day) }
	cases := map[string]struct {
		run  func(ctx context.Context) error
		want string // the error, or empty if the job works
	}{
		"swallows": {func(ctx context.Context) error {
			_ = sleep(ctx)
			_, _ = countingStep(context.WithoutCancel(ctx), "too early", &runs)
			_ = jobs.Sleep(ctx, "y", time.Second)
			return nil
		}, ""},
		"replaces": {func(ctx context.Context) error {
			if sleep(ctx) != nil {
				return &cluster.HandlerError{Code: 400, Message: "no"}
			}
			return nil
		}, ""},
		"panics": {func(ctx context.Context) error {
			if sleep(ctx) != nil {
				panic("the value is missing")
			}
			return nil
		}, ""},
		"loops": {func(ctx context.Context) error {
			for {
				if err := jobs.Sleep(ctx, "x", time.Hour); err != nil {
					return err
				}
			}
		}, "give each wait its own name"},
		"nests": {func(outer context.Context) error {
			_, _ = jobs.Step(outer, "step", func(context.Context) (int, error) { return 0, sleep(outer) })
			return nil
		}, "while a step is running"},
		"forks": {func(ctx context.Context) error {
			done := make(chan struct{})
			go func() { _ = sleep(ctx); close(done) }()
			<-done
			return nil
		}, "only in the goroutine of its handler"},
		"loses ctx":     {func(context.Context) error { return sleep(context.Background()) }, "pass on the context"},
		"awaits itself": {func(ctx context.Context) error { return jobs.AwaitJobs(ctx, "awaits itself") }, "for itself"},
		"awaits nobody": {func(ctx context.Context) error { return jobs.AwaitJobs(ctx, "nobody") }, "nobody: no such job: start it"},
		"long name":     {func(ctx context.Context) error { return jobs.Sleep(ctx, strings.Repeat("x", 1<<20), day) }, "name is longer"},
	}
	c, n := newFlowCluster(t, func(ctx context.Context, _ *cluster.Node, id string) (string, error) {
		return "end", cases[id].run(ctx)
	})
	for id := range cases {
		startFlows(t, n, cluster.Any(), id)
	}
	c.Advance(2 * time.Hour)
	for id, test := range cases {
		if test.want == "" {
			wantFlow(t, n, id, jobs.Waiting, "sleep x")
		} else {
			wantFlow(t, n, id, jobs.Failed, test.want)
		}
	}
	if runs.Load() > 0 || !strings.Contains(c.History(), "ignored the error of a wait") {
		t.Errorf("%d steps have run early, or the warning is missing", runs.Load())
	}
	c.Advance(day)
	for id, test := range cases {
		if test.want == "" {
			wantFlow(t, n, id, jobs.Done, "end")
		}
	}
}

func TestNewVersionOfAWorkflow(t *testing.T) {
	var updated atomic.Bool
	var kept, added atomic.Int64
	c, n := newFlowCluster(t, func(ctx context.Context, _ *cluster.Node, id string) (int64, error) {
		switch {
		case !updated.Load():
			_, _ = jobs.Step(ctx, "removed", func(context.Context) (string, error) { return "text", nil })
		case id == "retyped":
			return countingStep(ctx, "removed", &added)
		default:
			if err := jobs.Sleep(ctx, "added", time.Hour); err != nil {
				return 0, err
			}
			_, _ = countingStep(ctx, "added", &added)
		}
		_, _ = countingStep(ctx, "kept "+id, &kept)
		return 0, jobs.Sleep(ctx, "trial", 30*day)
	})
	startFlows(t, n, cluster.Any(), "extended", "retyped")
	c.Advance(day)
	updated.Store(true)
	c.Advance(29*day + 2*time.Hour) // The trial must not begin again after the added sleep.
	wantFlow(t, n, "extended", jobs.Done, "0")
	wantFlow(t, n, "retyped", jobs.Failed, "needs a new name")
	if kept.Load() != 2 || added.Load() != 1 {
		t.Errorf("the kept steps ran %d times, and the added one %d times", kept.Load(), added.Load())
	}
}

// A full WAITS holds up the jobs that want to wait, and neither loses their signals nor affects delayed messages.
func TestWaitingWhileTheTimersAreFull(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		n := clustertest.New(t).Join(cluster.Config{Node: "n", MaxBytes: 1 << 20}, func(n *cluster.Node) {
			jobs.Handle(n, func(ctx context.Context, _ *cluster.Msg[flow]) (int, error) {
				return jobs.AwaitSignal[int](ctx, "go", day)
			}, cluster.Retry(cluster.RetryPolicy{Retries: -1}))
		})
		large := flow{strings.Repeat("x", 300<<10)}
		for _, id := range []string{"a", "b"} {
			if err := jobs.Start(t.Context(), n, id, cluster.Any(), large); err != nil {
				t.Fatal(err)
			}
			time.Sleep(12 * time.Second) // The job tries several times.
		}
		wantFlow(t, n, "b", jobs.Waiting, "WAITS")
		err := errors.Join(n.Send(t.Context(), cluster.Any(), large, cluster.After(day)), jobs.Signal(t.Context(), n, "b", "go", 7))
		if timers := countTimers(t, n); timers != 1 || err != nil {
			t.Errorf("%d timers, error %v", timers, err)
		}
		time.Sleep(6 * time.Second) // The job tries again.
		wantFlow(t, n, "b", jobs.Done, "7")
	})
}

func TestSnoozeUsesNoAttempt(t *testing.T) {
	var runs [2]atomic.Int64
	c, n := newFlowCluster(t, func(_ context.Context, _ *cluster.Node, id string) (int, error) {
		switch {
		case id == "plain" && runs[0].Add(1) <= 5:
			return 0, fmt.Errorf("not yet: %w", cluster.Snooze(time.Hour))
		case id == "keyed" && runs[1].Add(1) <= 5:
			return 0, cluster.Snooze(time.Millisecond)
		}
		return 1, nil
	})
	startFlows(t, n, cluster.Any(), "plain")
	startFlows(t, n, cluster.Key("k"), "keyed")
	c.Advance(4*time.Hour + time.Minute)
	wantFlow(t, n, "plain", jobs.Waiting, "")
	c.Advance(time.Hour)
	done := clustertest.Handled[flow](c)
	if s := n.Stats()[0]; len(done) != 2 || done[0].Attempt+done[1].Attempt != 2 || s.Failed+s.Retried > 0 {
		t.Error(done, s)
	}
}

func TestRetentionPerKind(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	var runs atomic.Int64
	c := clustertest.New(t)
	n := c.Node("n", handleFlows(func(context.Context, *cluster.Node, string) (int64, error) {
		return runs.Add(1), nil
	}, jobs.Retention(7*day)))
	for _, want := range []string{"1", "1", "2"} {
		startFlows(t, n, cluster.Any(), "x")
		c.Advance(4 * day)
		wantFlow(t, n, "x", jobs.Done, want)
	}
	defer func() {
		if text, _ := recover().(string); !strings.Contains(text, "at least 2m") {
			t.Errorf("a retention of 1 s panics with %q", text)
		}
	}()
	jobs.Retention(time.Second)
}
