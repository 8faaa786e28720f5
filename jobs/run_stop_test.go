package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

// route is a cluster in fake time, and one of the targets that a job can have.
type route struct {
	*clustertest.Cluster
	to   cluster.Target
	opts []cluster.HandleOption
	logs natstest.Transcript
	ran  journal
}

// onEveryTarget runs a test for each target. Only Any and Key run without -long.
func onEveryTarget(t *testing.T, test func(*testing.T, *route)) {
	perLane := cluster.PerLane(func(string) cluster.LaneLimit { return cluster.LaneLimit{} })
	for name, r := range map[string]*route{
		"any":      {to: cluster.Any()},
		"key":      {to: cluster.Key("k")},
		"lane":     {to: cluster.Lane("l"), opts: []cluster.HandleOption{perLane}},
		"mailbox":  {to: cluster.To("n")},
		"selector": {to: cluster.Any(cluster.Where("zone = a"))},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "any" && name != "key" {
				natstest.Slow(t)
			}
			natstest.Bubble(t, func(t *testing.T) {
				r.Cluster = clustertest.New(t)
				test(t, r)
			})
		})
	}
}

// join starts the node "n", which runs the flows with h.
func (r *route) join(h func(context.Context, *cluster.Node, *cluster.Msg[flow]) error) *cluster.Node {
	cfg := cluster.Config{Node: "n", Metadata: map[string]string{"zone": "a"}, Log: slog.New(slog.NewTextHandler(&r.logs, nil))}
	return r.Join(cfg, func(n *cluster.Node) {
		jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[flow]) (string, error) { return m.Body.Data, h(ctx, n, m) },
			append(r.opts, cluster.Retry(cluster.RetryPolicy{Retries: 1}))...)
	})
}

// cleanUpSlowly is a handler that takes three seconds to return after its cancellation.
func (r *route) cleanUpSlowly(ctx context.Context, began chan<- bool) error {
	began <- true
	<-ctx.Done()
	time.Sleep(3 * time.Second) // The cleanup ignores the context.
	r.ran.add("cleaned")
	return context.Cause(ctx)
}

func (r *route) addUndo(ctx context.Context, name string) {
	jobs.Undo(ctx, name, func(context.Context) error {
		time.Sleep(time.Second) // Whatever does not wait overtakes the undo.
		r.ran.add(name)
		return nil
	})
}

func TestNextRunWaitsForACanceledHandler(t *testing.T) {
	natstest.Heavy(t)
	onEveryTarget(t, func(t *testing.T, r *route) {
		ctx, began := t.Context(), make(chan bool, 1)
		n := r.join(func(ctx context.Context, _ *cluster.Node, m *cluster.Msg[flow]) error {
			if m.Body.Data == "first" {
				return r.cleanUpSlowly(ctx, began)
			}
			r.ran.add("second")
			_, err := jobs.AwaitAny(ctx, "poll", 0, jobs.OnPush("item", nil))
			return err
		})
		var want []string
		for id, startRun := range map[string]func(id string, m flow) error{
			"reusable": func(id string, m flow) error { return jobs.Start(ctx, n, id, r.to, m, jobs.Reusable()) },
			"coalesce": func(id string, m flow) error { return jobs.Start(ctx, n, id, r.to, m, jobs.Coalesce()) },
			"pushed":   func(id string, m flow) error { return jobs.PushOrStart(ctx, n, id, "item", 1, r.to, m) },
		} {
			wantError(t, startRun(id, flow{"first"}), nil)
			<-began
			wantError(t, jobs.Cancel(ctx, n, id), nil)
			wantFlow(t, n, id, jobs.Canceled, "")
			r.ran.want(t, want...)
			wantError(t, startRun(id, flow{"second"}), nil)
			time.Sleep(4 * time.Second) // The cleanup ends, and no poll is due yet.
			want = append(want, "cleaned", "second")
			r.ran.want(t, want...)
		}
	})
}

// The child is canceled before its record says that it runs.
func TestWaitersAndUndosFollowACanceledChild(t *testing.T) {
	natstest.Heavy(t)
	onEveryTarget(t, func(t *testing.T, r *route) {
		began := make(chan bool, 1)
		n := r.join(func(ctx context.Context, n *cluster.Node, m *cluster.Msg[flow]) (err error) {
			switch m.ID {
			case "parent", "child":
				r.addUndo(ctx, "undo "+m.ID)
				next := map[string]string{"parent": "child", "child": "leaf"}[m.ID]
				return errors.Join(jobs.Start(ctx, n, next, r.to, flow{}), jobs.Sleep(ctx, "nap", day))
			case "leaf":
				return r.cleanUpSlowly(ctx, began)
			case "all":
				err = jobs.AwaitJobs(ctx, "leaf")
			default:
				_, err = jobs.AwaitAny(ctx, "leaf", day, jobs.OnJob("leaf"))
			}
			if err == nil {
				r.ran.add("awaited")
			}
			return err
		})
		startFlows(t, n, r.to, "parent")
		<-began
		wantError(t, jobs.CancelWithChildren(t.Context(), n, "parent"), nil)
		startFlows(t, n, cluster.Any(), "all", "first")
		time.Sleep(7 * time.Second) // The cleanup and both undos end.
		r.ran.want(t, "cleaned", "awaited", "awaited", "undo child", "undo parent")
	})
}

func TestUndosFollowAChildThatACrashHasLeftUnlisted(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		r, began := &route{Cluster: clustertest.New(t)}, make(chan bool, 1)
		worker := r.Node("worker", func(n *cluster.Node) {
			jobs.Handle(n, func(ctx context.Context, _ *cluster.Msg[encode]) (bool, error) {
				return true, r.cleanUpSlowly(ctx, began)
			})
		})
		parent := func(ctx context.Context, n *cluster.Node, _ *cluster.Msg[flow]) error {
			r.addUndo(ctx, "undo")
			return jobs.Do(ctx, "start", func(ctx context.Context) error {
				err := jobs.Start(ctx, n, "child", cluster.Any(), encode{})
				<-ctx.Done()
				return errors.Join(err, ctx.Err())
			})
		}
		startFlows(t, r.join(parent), cluster.Any(), "parent")
		<-began
		r.Kill("n")
		wantError(t, jobs.CancelWithChildren(t.Context(), worker, "parent"), nil)
		r.join(parent)
		time.Sleep(30 * time.Second)
		r.ran.want(t, "cleaned", "undo")
	})
}

func TestWaitForACanceledHandlerIsBounded(t *testing.T) {
	natstest.Heavy(t)
	for _, bound := range []string{"timeout", "crash"} {
		natstest.Bubble(t, func(t *testing.T) {
			c, hung := clustertest.New(t), make(chan bool)
			defer close(hung)
			c.Node("worker", func(n *cluster.Node) {
				jobs.Handle(n, func(context.Context, *cluster.Msg[encode]) (bool, error) { return <-hung, nil }, cluster.TimeLimit(80*time.Second))
			})
			n := c.Node("n", handleFlows(func(ctx context.Context, _ *cluster.Node, _ string) (bool, error) {
				return true, jobs.AwaitJobs(ctx, "hung")
			}))
			start(t, n, "hung", encode{})
			startFlows(t, n, cluster.Any(), "waiter")
			time.Sleep(time.Second)
			wantError(t, jobs.Cancel(t.Context(), n, "hung"), nil)
			if time.Sleep(time.Second); bound == "timeout" {
				time.Sleep(70 * time.Second)
			}
			wantFlow(t, n, "waiter", jobs.Waiting, "job hung")
			if bound == "crash" {
				c.Kill("worker")
			}
			time.Sleep(12 * time.Second)
			wantFlow(t, n, "waiter", jobs.Done, "")
		})
	}
}

func TestUndosKeepTheKeyAndGetTheirOwnAttempts(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		r := &route{Cluster: clustertest.New(t)}
		n := r.join(func(ctx context.Context, _ *cluster.Node, m *cluster.Msg[flow]) error {
			if m.ID == "second" {
				r.ran.add(m.ID)
				return nil
			}
			jobs.Undo(ctx, "refund", func(context.Context) error {
				if r.ran.add(fmt.Sprint("refund ", m.Attempt)); m.Attempt == 1 {
					return errors.New("not yet")
				}
				return nil
			})
			return errors.New("sold out")
		})
		startFlows(t, n, cluster.Key("k"), "first", "second")
		r.Settle()
		r.ran.want(t, "refund 1", "refund 2", "second")
	})
}

func TestCancellationPassesDeletedJobs(t *testing.T) {
	natstest.Heavy(t)
	onEveryTarget(t, func(t *testing.T, r *route) {
		n := r.join(func(ctx context.Context, n *cluster.Node, m *cluster.Msg[flow]) error {
			if len(m.ID) == 4 {
				return jobs.Sleep(ctx, "nap", day)
			}
			return jobs.Start(ctx, n, m.ID+"+", r.to, flow{})
		})
		startFlows(t, n, r.to, "a", "b")
		r.Settle()
		for _, id := range []string{"a+", "a++", "b+"} {
			wantError(t, jobs.Delete(t.Context(), n, id), nil)
		}
		wantError(t, jobs.CancelWithChildren(t.Context(), n, "a"), jobs.ErrEnded)
		wantFlow(t, n, "a+++", jobs.Canceled, "")
		wantFlow(t, n, "b+++", jobs.Waiting, "nap")
	})
}
