package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

// journal is a list that handlers append to.
type journal struct {
	mu    sync.Mutex
	lines []string
}

func (j *journal) add(line string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.lines = append(j.lines, line)
}

func (j *journal) want(t *testing.T, lines ...string) {
	t.Helper()
	j.mu.Lock()
	defer j.mu.Unlock()
	if !slices.Equal(j.lines, lines) {
		natstest.Violationf(t, "the handlers did %q, want %q", j.lines, lines)
	}
}

func get(t *testing.T, n *cluster.Node, id string) jobs.Job {
	t.Helper()
	j, err := jobs.Get(t.Context(), n, id)
	if err != nil {
		t.Fatal(err)
	}
	return j
}

func echoFlows(ran *journal, opts ...cluster.HandleOption) func(*cluster.Node) {
	return func(n *cluster.Node) {
		jobs.Handle(n, func(_ context.Context, m *cluster.Msg[flow]) (string, error) {
			ran.add(m.ID + " " + m.Body.Data[:min(len(m.Body.Data), 10)])
			switch m.Body.Data {
			case "fail":
				return "", cluster.Permanent(errors.New("blocked"))
			case "reject":
				return "", &cluster.HandlerError{Code: 409, Message: "no"}
			}
			return m.ID, nil
		}, opts...)
	}
}

func TestRepeatedStartChangesNothing(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		var ran journal
		ctx, n := t.Context(), clustertest.New(t).Node("n", echoFlows(&ran))
		wantError(t, n.PauseKind(ctx, "flow"), nil)
		start(t, n, "delayed", flow{"first"}, cluster.After(10*time.Second))
		start(t, n, "due", flow{"fail"})
		before := []jobs.Job{get(t, n, "delayed"), get(t, n, "due")}
		for _, j := range before {
			own := map[string]flow{"delayed": {"first"}, "due": {"fail"}}[j.ID]
			start(t, n, j.ID, own, cluster.After(time.Hour), jobs.Label("a", "b"))
			wantError(t, jobs.Start(ctx, n, j.ID, cluster.To("nobody"), own), nil)
			wantError(t, jobs.Start(ctx, n, j.ID, cluster.Any(), flow{"second"}), cluster.ErrDuplicate)
			wantError(t, jobs.Start(ctx, n, j.ID, cluster.To("nobody"), flow{"second"}), cluster.ErrDuplicate)
			wantError(t, jobs.Start(ctx, n, j.ID, cluster.Key("k"), own), cluster.ErrDuplicate)
			after := get(t, n, j.ID)
			j.Changed = after.Changed // The first repeat confirms the record.
			if fmt.Sprint(after) != fmt.Sprint(j) {
				t.Errorf("the job has changed from %v to %v", j, after)
			}
		}
		time.Sleep(3 * time.Minute) // The deduplication window passes.
		start(t, n, "due", flow{"fail"})
		if count, err := n.Queued().Count(ctx, cluster.QueuedFilter{Kind: "flow"}); count != 2 {
			t.Errorf("two jobs have %d messages, %v", count, err)
		}
		if reason := get(t, n, "due").Reason; reason != "pause" {
			t.Errorf("the job waits because of %q", reason)
		}
		wantError(t, n.ResumeKind(ctx, "flow"), nil)
		time.Sleep(2 * time.Minute)
		ran.mu.Lock()
		slices.Sort(ran.lines)
		ran.mu.Unlock()
		ran.want(t, "delayed first", "due fail")
	})
}

func TestOnlyARetryReopensAFailedJob(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		var ran journal
		n := clustertest.New(t).Node("n", echoFlows(&ran))
		start(t, n, "x", flow{"fail"})
		time.Sleep(time.Second)
		start(t, n, "x", flow{"fail"})
		wantError(t, n.Send(t.Context(), cluster.Any(), flow{"work"}, cluster.ID("x")), nil)
		time.Sleep(5 * time.Second)
		is(t, n, "x", "failed 1 blocked (500)")
		ran.want(t, "x fail")
		if letters := deadLetters(t, n); len(letters) != 2 {
			t.Errorf("%d dead letters, want that of the job and the message that ran nothing", len(letters))
		}
	})
}

func TestStartOrSendThatRunsNothingSaysSo(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		n, logs := joinWorker(t, func(context.Context, *cluster.Msg[encode]) (int, error) { return 0, nil })
		ctx := t.Context()
		debounce := func() error {
			return n.Send(ctx, cluster.Any(), encode{}, cluster.Unique("d"), cluster.After(time.Second))
		}
		for i, step := range []struct {
			do       func() error
			warnings int
		}{
			{func() error { return jobs.Start(ctx, n, "x", cluster.Any(), encode{}, cluster.After(time.Hour)) }, 0},
			{func() error { return jobs.Start(ctx, n, "x", cluster.Any(), encode{}) }, 0},
			{func() error { return jobs.Cancel(ctx, n, "x") }, 0},
			{func() error { return jobs.Start(ctx, n, "x", cluster.Any(), encode{}) }, 1},
			{debounce, 1},
			{debounce, 2},
		} {
			err := step.do()
			time.Sleep(3 * time.Second) // The job runs.
			if got := logs.Count("nothing runs"); err != nil || got != step.warnings {
				t.Fatalf("step %d: %d warnings, %v", i, got, err)
			}
		}
	})
}

func TestExactlyOneStartWins(t *testing.T) {
	natstest.Heavy(t)
	for name, opts := range map[string][]cluster.SendOption{
		"plain": {jobs.FailIfExists()}, "reusable": {jobs.FailIfExists(), jobs.Reusable()},
	} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				var runs atomic.Int32
				c := clustertest.New(t)
				nodes := []*cluster.Node{c.Node("web", nil), c.Node("worker", func(n *cluster.Node) {
					jobs.Handle(n, func(context.Context, *cluster.Msg[flow]) (int32, error) {
						time.Sleep(time.Minute)
						return runs.Add(1), nil
					})
				})}
				const rounds = 10
				for round := range rounds {
					var wins atomic.Int32
					var starts sync.WaitGroup
					for i := range 8 {
						starts.Go(func() {
							err := jobs.Start(t.Context(), nodes[i%2], fmt.Sprint(round), cluster.Any(), flow{}, opts...)
							if err == nil {
								wins.Add(1)
							} else if !errors.Is(err, cluster.ErrDuplicate) || cluster.HTTPStatus(err) != http.StatusConflict {
								t.Error(err)
							}
						})
					}
					starts.Wait()
					if wins.Load() != 1 {
						natstest.Violationf(t, "%d of 8 starts have won", wins.Load())
					}
				}
				time.Sleep(150 * time.Second)
				if runs.Load() != rounds {
					natstest.Violationf(t, "%d runs for %d winners", runs.Load(), rounds)
				}
			})
		})
	}
}

func TestRestartedJobKeepsItsPlaceInItsKey(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		var ran journal
		ctx, n := t.Context(), clustertest.New(t).Node("n", echoFlows(&ran))
		wantError(t, jobs.Start(ctx, n, "pay", cluster.Key("k"), flow{"reject"}), nil)
		time.Sleep(time.Second)
		wantError(t, jobs.Delete(ctx, n, "pay"), nil)
		startFlows(t, n, cluster.Key("k"), "pay", "ship")
		time.Sleep(time.Second)
		ran.want(t, "pay reject", "pay ", "ship ")
	})
}

func TestInput(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		var ran journal
		ctx, n := t.Context(), clustertest.New(t).Node("n", func(n *cluster.Node) {
			echoFlows(&ran)(n)
			jobs.Handle(n, func(context.Context, *cluster.Msg[encode]) (int, error) { return 0, nil }, jobs.DiscardInput())
		})
		start(t, n, "waiting", flow{"a"}, cluster.After(time.Hour))
		start(t, n, "done", flow{"b"})
		start(t, n, "failed", flow{"fail"})
		start(t, n, "large", flow{strings.Repeat("x", 5000)})
		start(t, n, "merged", flow{"old"}, jobs.Coalesce(), cluster.After(time.Second))
		start(t, n, "merged", flow{"new"}, jobs.Coalesce())
		wantError(t, n.Send(ctx, cluster.Any(), flow{"c"}, cluster.ID("plain")), nil)
		start(t, n, "private and done", encode{"secret"})
		start(t, n, "private and canceled", encode{"secret"}, cluster.After(time.Hour))
		if got, err := jobs.Input[encode](ctx, n, "private and canceled"); got.URL != "secret" {
			t.Errorf("a waiting job has the input %v, %v", got, err)
		}
		wantError(t, jobs.Cancel(ctx, n, "private and canceled"), nil)
		created := time.Now()
		time.Sleep(time.Minute)
		for id, want := range map[string]string{"waiting": "a", "done": "b", "failed": "fail", "merged": "new", "plain": "c"} {
			if got, err := jobs.Input[flow](ctx, n, id); got.Data != want {
				t.Errorf("job %s has the input %v, %v; want %s", id, got, err, want)
			}
			if j := get(t, n, id); j.Created.Sub(created).Abs() > time.Second {
				t.Errorf("job %s was created at %v, want %v", id, j.Created, created)
			}
		}
		for id, want := range map[string]error{
			"large": jobs.ErrNoInput, "private and done": jobs.ErrNoInput, "private and canceled": jobs.ErrNoInput, "none": jobs.ErrNotFound,
		} {
			_, err := jobs.Input[cluster.Raw](ctx, n, id)
			wantError(t, err, want)
		}
		if _, err := jobs.Input[encode](ctx, n, "done"); cluster.HTTPStatus(err) != http.StatusConflict {
			t.Errorf("the wrong type yields %v", err)
		}
	})
}

func TestCanceledJobIsNoBacklog(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		var ran journal
		ctx, c := t.Context(), clustertest.New(t)
		n := c.Node("n", func(n *cluster.Node) {
			echoFlows(&ran)(n)
			jobs.Handle(n, func(context.Context, *cluster.Msg[encode]) (int, error) { return 0, nil }, cluster.RateLimit(1, time.Hour))
		})
		wantError(t, errors.Join(n.PauseKind(ctx, "flow"), n.PauseKind(ctx, "encode")), nil)
		time.Sleep(2 * time.Second)
		var ids []string
		for name, to := range map[string]cluster.Target{"any": cluster.Any(), "key": cluster.Key("k"), "to": cluster.To("n")} {
			ids = append(ids, name+"1", name+"2")
			startFlows(t, n, to, name+"1", name+"2")
		}
		start(t, n, "delayed", flow{}, cluster.After(time.Hour))
		start(t, n, "delayed too", flow{}, cluster.After(time.Hour))
		wantError(t, jobs.Start(ctx, n, "lane", cluster.Lane("a"), encode{}), nil)
		time.Sleep(time.Second)
		for _, id := range slices.Backward(append(ids, "delayed", "lane")) {
			wantError(t, jobs.Cancel(ctx, n, id), nil)
		}
		wantError(t, n.Cancel(ctx, "delayed too"), nil)
		is(t, n, "delayed too", "canceled 0")
		for m, err := range n.Queued().Find(ctx, cluster.QueuedFilter{}) {
			t.Errorf("the message of job %s is still queued (%v)", m.ID, err)
		}
	})
}

func TestMiddlewareCannotBreakAWait(t *testing.T) {
	for name, change := range map[string]func(error) error{
		"flattens":  func(err error) error { return errors.New(err.Error()) },
		"discards":  func(error) error { return nil },
		"escalates": cluster.Permanent,
		"panics":    func(err error) error { panic(err) },
	} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				middleware := func(next cluster.Handler) cluster.Handler {
					return func(ctx context.Context, m *cluster.Msg[cluster.Raw]) (cluster.Raw, error) {
						reply, err := next(ctx, m)
						if err != nil {
							err = change(err)
						}
						return reply, err
					}
				}
				var runs atomic.Int32
				cfg := cluster.Config{Node: "n", Middleware: []func(cluster.Handler) cluster.Handler{middleware}}
				n := clustertest.New(t).Join(cfg, handleFlows(func(ctx context.Context, _ *cluster.Node, id string) (int32, error) {
					if id == "broken" {
						return 0, errors.New("oops")
					}
					return runs.Add(1), jobs.Sleep(ctx, "trial", 10*time.Second)
				}))
				startFlows(t, n, cluster.Any(), "x", "broken")
				time.Sleep(12 * time.Second)
				wantFlow(t, n, "x", jobs.Done, "2")
				wantFlow(t, n, "broken", jobs.Failed, "oops")
			})
		})
	}
}

func TestSignalsWithoutAWorker(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		ctx, n := t.Context(), clustertest.New(t).Node("n", handleFlows(func(ctx context.Context, _ *cluster.Node, _ string) (bool, error) {
			return jobs.AwaitSignal[bool](ctx, "go", time.Minute)
		}))
		startFlows(t, n, cluster.Any(), "in time", "late", "corrected")
		time.Sleep(time.Second)
		wantError(t, jobs.Signal(ctx, n, "corrected", "go", "true"), nil)
		time.Sleep(time.Second)
		wantFlow(t, n, "corrected", jobs.Waiting, "does not match the type")
		wantError(t, n.PauseKind(ctx, "flow"), nil)
		wantError(t, jobs.Signal(ctx, n, "in time", "go", true), nil)
		wantError(t, jobs.Signal(ctx, n, "corrected", "go", true), nil)
		time.Sleep(2 * time.Minute)
		wantError(t, jobs.Signal(ctx, n, "late", "go", true), jobs.ErrTimeout)
		for _, id := range []string{"in time", "late", "corrected"} {
			if j := inspect(t, n, id); j.WaitsFor != "" || j.Reason != "pause" || !j.Due.IsZero() {
				t.Errorf("job %s waits for %q because of %q until %v", id, j.WaitsFor, j.Reason, j.Due)
			}
		}
		wantError(t, n.ResumeKind(ctx, "flow"), nil)
		time.Sleep(2 * time.Second)
		wantFlow(t, n, "in time", jobs.Done, "true")
		wantFlow(t, n, "corrected", jobs.Done, "true")
		wantFlow(t, n, "late", jobs.Failed, "timed out")
	})
}

func TestSignalThatMayBeForTheNextRunIsRefused(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		ctx, n := t.Context(), clustertest.New(t).Node("n", handleFlows(func(ctx context.Context, _ *cluster.Node, _ string) (bool, error) {
			if _, err := jobs.AwaitSignal[bool](ctx, "go", time.Hour); err != nil {
				return false, err
			}
			return true, jobs.Sleep(ctx, "roll out", 10*time.Second)
		}))
		start(t, n, "x", flow{}, jobs.Coalesce())
		wantError(t, jobs.Signal(ctx, n, "x", "go", true), nil)
		time.Sleep(time.Second)
		wantError(t, jobs.Signal(ctx, n, "x", "go", true), nil)
		start(t, n, "x", flow{}, jobs.Coalesce())
		wantError(t, jobs.Signal(ctx, n, "x", "go", true), cluster.ErrDuplicate)
		wantError(t, jobs.Signal(ctx, n, get(t, n, "x").ID, "go", true), nil)
		time.Sleep(30 * time.Second)
		wantFlow(t, n, "x", jobs.Done, "true")
	})
}

func TestHandlerThatBlocksInResultIsReported(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		var node atomic.Pointer[cluster.Node]
		n, logs := joinWorker(t, func(ctx context.Context, m *cluster.Msg[encode]) (int, error) {
			if m.ID == "child" {
				return 7, nil
			}
			return jobs.Result[int](ctx, node.Load(), "child")
		})
		node.Store(n)
		start(t, n, "child", encode{}, cluster.After(10*time.Second))
		start(t, n, "parent", encode{})
		time.Sleep(15 * time.Second)
		is(t, n, "parent", "done 1 7")
		if got := logs.Count("call jobs.AwaitJobs first"); got != 1 {
			t.Errorf("%d warnings, want 1", got)
		}
	})
}

func TestJobThatIsCanceledDuringItsLastAttemptLeavesNoDeadLetter(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		var node atomic.Pointer[cluster.Node]
		cancelAfterwards := func(next cluster.Handler) cluster.Handler {
			return func(ctx context.Context, m *cluster.Msg[cluster.Raw]) (cluster.Raw, error) {
				defer func() { wantError(t, jobs.Cancel(ctx, node.Load(), m.ID), nil) }()
				return next(ctx, m)
			}
		}
		cfg := cluster.Config{Node: "n", Middleware: []func(cluster.Handler) cluster.Handler{cancelAfterwards}}
		n := clustertest.New(t).Join(cfg, echoFlows(&journal{}))
		node.Store(n)
		start(t, n, "x", flow{"fail"})
		time.Sleep(5 * time.Second)
		wantFlow(t, n, "x", jobs.Canceled, "")
		if letters := deadLetters(t, n); len(letters) > 0 {
			t.Errorf("the canceled job has the dead letter %v", letters[0])
		}
	})
}
