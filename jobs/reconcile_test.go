package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/jobs"
)

// handleByID runs jobs that do what their ID says. The job "flaky" fails for good until it is repaired.
func handleByID(repaired *atomic.Bool) func(*cluster.Node) {
	return handleFlows(func(ctx context.Context, _ *cluster.Node, id string) (bool, error) {
		switch id {
		case "blocker":
			return false, cluster.RetryAfter(day, errors.New("it blocks its key"))
		case "signaled":
			return jobs.AwaitSignal[bool](ctx, "go", day)
		case "sleeper":
			return true, jobs.Sleep(ctx, "nap", 10*time.Second)
		case "parent":
			return true, jobs.AwaitJobs(ctx, "awaited")
		case "flaky":
			if !repaired.Load() {
				return false, cluster.Permanent(errors.New("not yet"))
			}
		}
		return true, nil
	})
}

// A caller crashes between any two of its writes. Whatever it has stored takes effect, and nobody repeats the call.
func TestJobsContinueAfterACrashOfTheirCaller(t *testing.T) {
	natstest.Heavy(t)
	startAt := func(to cluster.Target, opts ...cluster.SendOption) func(context.Context, *cluster.Node) error {
		return func(ctx context.Context, n *cluster.Node) error { return jobs.Start(ctx, n, "x", to, flow{}, opts...) }
	}
	for name, c := range map[string]struct {
		id   string
		call func(context.Context, *cluster.Node) error
	}{
		"start":          {"x", startAt(cluster.Any())},
		"start with key": {"x", startAt(cluster.Key("free"))},
		"start at node":  {"x", startAt(cluster.To("worker"))},
		"delayed start":  {"x", startAt(cluster.Any(), cluster.After(10*time.Second))},
		"signal":         {"signaled", func(ctx context.Context, n *cluster.Node) error { return jobs.Signal(ctx, n, "signaled", "go", true) }},
		"cancel":         {"parent", func(ctx context.Context, n *cluster.Node) error { return jobs.Cancel(ctx, n, "awaited") }},
		"retry":          {"flaky", func(ctx context.Context, n *cluster.Node) error { return jobs.Retry(ctx, n, "flaky") }},
	} {
		for write, crashed := 2, true; crashed; write++ {
			crashed = false
			t.Run(fmt.Sprint(name, " at write ", write), func(t *testing.T) {
				natstest.Bubble(t, func(t *testing.T) {
					var repaired atomic.Bool
					test := clustertest.New(t)
					worker := test.Node("worker", handleByID(&repaired))
					start(t, worker, "awaited", flow{}, cluster.After(day))
					startFlows(t, worker, cluster.Any(), "signaled", "parent", "flaky")
					startFlows(t, worker, cluster.Key("blocked"), "blocker", "behind the blocker")
					time.Sleep(5 * time.Second)
					repaired.Store(true)
					web := test.Node("web", nil)
					killed := test.KillAtWrite("web", write)
					err := c.call(t.Context(), web)
					if crashed = killed(); !crashed {
						if err != nil || write == 2 {
							t.Errorf("the call has made fewer than %d writes, and returned %v", write, err)
						}
						return
					}
					time.Sleep(map[bool]time.Duration{false: 30 * time.Second, true: 2 * time.Minute}[name == "delayed start"])
					wantFlow(t, worker, c.id, jobs.Done, "true")
					if letters := deadLetters(t, worker); name == "retry" && len(letters) > 0 {
						t.Errorf("the job is done, and has %d dead letters", len(letters))
					}
				})
			})
		}
	}
}

func TestJobWhoseMessageIsLostGetsANewOneOrFails(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		ctx, n := t.Context(), clustertest.New(t).Node("n", handleByID(nil))
		large := flow{strings.Repeat("x", 40_000)}
		startFlows(t, n, cluster.Any(), "sleeper")
		time.Sleep(time.Second)
		wantError(t, n.PauseKind(ctx, "flow"), nil)
		time.Sleep(2 * time.Second)
		start(t, n, "small", flow{})
		start(t, n, "large", large)
		wantError(t, errors.Join(openStream(t, n, wire.Work).Purge(ctx), openStream(t, n, wire.Waits).Purge(ctx)), nil)
		wantError(t, n.ResumeKind(ctx, "flow"), nil)
		time.Sleep(2 * time.Minute)
		wantFlow(t, n, "small", jobs.Done, "true")
		wantFlow(t, n, "sleeper", jobs.Done, "true")
		wantFlow(t, n, "large", jobs.Failed, "message is lost")
		wantError(t, jobs.Retry(ctx, n, "large"), jobs.ErrNotRetryable)
		wantError(t, jobs.Start(ctx, n, "large", cluster.Any(), flow{"another message"}), cluster.ErrDuplicate)
		wantFlow(t, n, "large", jobs.Failed, "message is lost")
		start(t, n, "large", large)
		time.Sleep(time.Second)
		wantFlow(t, n, "large", jobs.Done, "true")
	})
}

func TestReconcilerLeavesQueuedJobsAlone(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		ctx, n := t.Context(), clustertest.New(t).Node("n", func(n *cluster.Node) {
			handleByID(nil)(n)
			jobs.Handle(n, func(context.Context, *cluster.Msg[encode]) (int, error) { return 0, nil }, cluster.RateLimit(1, day))
			jobs.Handle(n, func(context.Context, *cluster.Msg[pay]) (int, error) { return 0, errors.New("oops") },
				cluster.Retry(cluster.RetryPolicy{Min: day}))
		})
		startFlows(t, n, cluster.Key("k"), "blocker", "behind the blocker")
		start(t, n, "backoff", pay{})
		start(t, n, "first", encode{})
		time.Sleep(time.Second)
		start(t, n, "throttled", encode{})
		wantError(t, jobs.Start(ctx, n, "in a lane", cluster.Lane("a"), encode{}), nil)
		wantError(t, n.PauseKind(ctx, "flow"), nil)
		startFlows(t, n, cluster.To("n"), "mail")
		start(t, n, "paused", flow{})
		start(t, n, "large", flow{strings.Repeat("x", 40_000)})
		start(t, n, "delayed", flow{}, cluster.After(time.Second))
		time.Sleep(4 * time.Minute)
		page, err := jobs.List(ctx, n, jobs.Filter{State: jobs.Waiting})
		wantError(t, err, nil)
		if count, err := n.Queued().Count(ctx, cluster.QueuedFilter{}); count != 9 || len(page.Jobs) != 9 {
			t.Errorf("%d jobs are waiting with %d messages, want 9 of each (%v)", len(page.Jobs), count, err)
		}
	})
}

// The reconciler repeats the first message of each waiting job, and the work queue forgets in a restart what it has passed on.
func TestRestartOfNATSDoublesNoJobInALane(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		c := clustertest.NewOnDisk(t)
		n := c.Node("n", func(n *cluster.Node) {
			jobs.Handle(n, func(context.Context, *cluster.Msg[encode]) (int, error) { return 0, nil }, cluster.RateLimit(1, day))
		})
		start(t, n, "first", encode{})
		time.Sleep(time.Second)
		start(t, n, "throttled", encode{})
		time.Sleep(time.Second)

		c.RestartServer()
		time.Sleep(time.Minute)

		if count, err := n.Queued().Count(t.Context(), cluster.QueuedFilter{ID: "throttled"}); count != 1 {
			t.Errorf("the waiting job has %d messages, want 1 (%v)", count, err)
		}
	})
}

// The start gives up before NATS has confirmed its record, so it cannot know the outcome.
func TestStartWithAnUnknownOutcomeRuns(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		c := clustertest.New(t)
		worker, web := c.Node("worker", handleByID(nil)), c.Node("web", nil)
		startFlows(t, web, cluster.Any(), "first") // This creates the bucket.
		c.LoseReply("web", 1)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		wantError(t, jobs.Start(ctx, web, "x", cluster.Any(), flow{}), cluster.ErrUnknown)
		time.Sleep(25 * time.Second)
		wantFlow(t, worker, "x", jobs.Done, "true")
	})
}

// Each job is out of sight for minutes, without having lost its message.
func TestReconcilerLeavesJobsAloneThatMiddlewareHolds(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		var ran journal
		begin := time.Now()
		hold := func(next cluster.Handler) cluster.Handler {
			return func(ctx context.Context, m *cluster.Msg[cluster.Raw]) (cluster.Raw, error) {
				switch left := 3*time.Minute - time.Since(begin); {
				case left <= 0:
				case m.ID == "snoozed":
					ran.add("snoozed")
					return cluster.Raw{}, cluster.Snooze(left + time.Second)
				case m.ID == "blocked":
					time.Sleep(left + 2*time.Second)
				case m.ID == "outlasts":
					expired, cancel := context.WithTimeout(ctx, time.Second)
					defer cancel()
					ctx = expired
				}
				return next(ctx, m)
			}
		}
		cfg := cluster.Config{Node: "n", Middleware: []func(cluster.Handler) cluster.Handler{hold}}
		n := clustertest.New(t).Join(cfg, handleFlows(func(_ context.Context, _ *cluster.Node, id string) (bool, error) {
			if id == "outlasts" {
				time.Sleep(3*time.Minute + 5*time.Second)
			}
			ran.add(id)
			return true, nil
		}, cluster.Concurrency(8)))
		startFlows(t, n, cluster.Any(), "snoozed", "outlasts")
		start(t, n, "blocked", flow{strings.Repeat("x", 40_000)})
		_, err := jobs.Result[bool](t.Context(), n, "blocked")
		wantError(t, err, nil)
		time.Sleep(2 * time.Minute)
		ran.want(t, "snoozed", "snoozed", "blocked", "outlasts")
	})
}

// The first message is out of sight during the repeated start, which therefore sends a second one.
func TestTwoMessagesRunAJobOnce(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		var ran journal
		ctx, n := t.Context(), clustertest.New(t).Node("n", handleFlows(func(_ context.Context, _ *cluster.Node, id string) (bool, error) {
			ran.add(id)
			time.Sleep(50 * time.Millisecond)
			return true, nil
		}, cluster.Concurrency(8)))
		wantError(t, n.PauseKind(ctx, "flow"), nil)
		start(t, n, "run now", flow{}, cluster.After(3*time.Minute))
		wantError(t, jobs.Retry(ctx, n, "run now"), nil)
		for range 2 {
			time.Sleep(time.Second)
			start(t, n, "run now", flow{}, cluster.After(3*time.Minute))
			time.Sleep(2 * time.Minute)
		}
		if count, err := n.Queued().Count(ctx, cluster.QueuedFilter{ID: "run now"}); count != 1 {
			t.Errorf("the job that was run now has %d messages, %v", count, err)
		}
		start(t, n, "large", flow{strings.Repeat("x", 40_000)}, cluster.After(time.Second))
		time.Sleep(2 * time.Second)
		work := openStream(t, n, wire.Work)
		first, err := work.GetMsg(ctx, work.CachedInfo().State.LastSeq)
		wantError(t, err, nil)
		wantError(t, work.DeleteMsg(ctx, first.Sequence), nil)
		start(t, n, "large", flow{strings.Repeat("x", 40_000)}, cluster.After(time.Second))
		maps.DeleteFunc(first.Header, func(name string, _ []string) bool { return wire.IsNATSHeader(name) })
		_, err = n.Conn().RequestMsg(&nats.Msg{Subject: first.Subject, Header: first.Header, Data: first.Data}, time.Second)
		wantError(t, err, nil)
		if count, err := n.Queued().Count(ctx, cluster.QueuedFilter{ID: "large"}); count != 2 {
			t.Errorf("the large job has %d messages, want 2 (%v)", count, err)
		}
		wantError(t, errors.Join(jobs.Cancel(ctx, n, "run now"), n.ResumeKind(ctx, "flow")), nil)
		time.Sleep(5 * time.Second)
		ran.want(t, "large")
	})
}
