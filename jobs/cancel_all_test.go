package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/core"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/natstest/testbed"
	"github.com/catga/catga-go/jobs"
)

func ofTenant(name string) jobs.Filter { return jobs.Filter{Labels: map[string]string{"tenant": name}} }

// startForTenants starts count flows for each tenant, in turns. Their IDs are the tenant and a number.
func startForTenants(ctx context.Context, n *cluster.Node, count int, tenants string, adapt func(*jobs.BatchItem)) error {
	var items []jobs.BatchItem
	for i := range count {
		for tenant := range strings.FieldsSeq(tenants) {
			item := jobs.BatchItem{ID: fmt.Sprint(tenant, i), Message: flow{}, Options: []cluster.SendOption{jobs.Label("tenant", tenant)}}
			if adapt != nil {
				adapt(&item)
			}
			items = append(items, item)
		}
	}
	return jobs.StartBatch(ctx, n, items)
}

func wantCanceled(t *testing.T, n *cluster.Node, f jobs.Filter, want int) {
	t.Helper()
	if got, err := jobs.CancelAll(t.Context(), n, f); got != want || err != nil {
		t.Fatalf("CancelAll(%+v) = %d, %v; want %d", f, got, err, want)
	}
}

func wantQueuedFlows(t *testing.T, n *cluster.Node, want int) {
	t.Helper()
	if got, err := n.Queued().Count(t.Context(), cluster.QueuedFilter{Kind: "flow"}); got != want || err != nil {
		t.Errorf("%d messages are queued (%v), want %d", got, err, want)
	}
}

// newPausedFlows returns a node whose flows are paused, and the number of their runs.
func newPausedFlows(t *testing.T, opts ...cluster.HandleOption) (*clustertest.Cluster, *cluster.Node, *atomic.Int32) {
	c, runs := clustertest.New(t), new(atomic.Int32)
	n := c.Node("n", handleFlows(func(context.Context, *cluster.Node, string) (int32, error) { return runs.Add(1), nil }, opts...))
	wantError(t, n.PauseKind(t.Context(), "flow"), nil)
	return c, n, runs
}

func TestCancelAllEmptiesEveryQueue(t *testing.T) {
	natstest.Heavy(t)
	const each = 40
	for name, queue := range map[string]struct {
		adapt func(*jobs.BatchItem)
		opts  []cluster.HandleOption
	}{
		"work queue": {},
		"mailbox":    {adapt: func(b *jobs.BatchItem) { b.To = cluster.To("n") }},
		"one key":    {adapt: func(b *jobs.BatchItem) { b.To = cluster.Key("k") }},
		"many keys":  {adapt: func(b *jobs.BatchItem) { b.To = cluster.Key(b.ID) }},
		"delayed":    {adapt: func(b *jobs.BatchItem) { b.Options = append(b.Options, cluster.After(time.Hour)) }},
		"rate limit": {opts: []cluster.HandleOption{cluster.RateLimit(1000, time.Second)}},
		"lanes": {
			adapt: func(b *jobs.BatchItem) { b.To = cluster.Lane(b.ID[:1]) },
			opts:  []cluster.HandleOption{cluster.PerLane(func(string) cluster.LaneLimit { return cluster.LaneLimit{Concurrency: 1} })},
		},
	} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				c, n, runs := newPausedFlows(t, queue.opts...)
				wantError(t, startForTenants(t.Context(), n, each, "a b", queue.adapt), nil)
				time.Sleep(time.Second) // The messages reach their queues.

				wantCanceled(t, n, ofTenant("a"), each)
				wantQueuedFlows(t, n, each)
				wantCanceled(t, n, ofTenant("a"), 0)

				wantError(t, n.ResumeKind(t.Context(), "flow"), nil)
				c.Advance(2 * time.Hour)
				if done := count(t, n, ofTenant("b")).States[jobs.Done]; done != each || runs.Load() != each {
					t.Errorf("%d jobs have run, and %d of the other tenant are done; want %d each", runs.Load(), done, each)
				}
			})
		})
	}
}

func TestCancelAllCoversEveryUnfinishedState(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		const each = 10
		var undone atomic.Int32
		c := clustertest.New(t)
		n := c.Node("n", handleFlows(func(ctx context.Context, _ *cluster.Node, id string) (bool, error) {
			switch strings.TrimRight(id, "0123456789") {
			case "retrying", "blocking":
				return false, cluster.RetryAfter(time.Hour, errors.New("down"))
			case "running":
				<-ctx.Done()
				return false, context.Cause(ctx)
			case "undo":
				jobs.Undo(ctx, "refund", func(context.Context) error { undone.Add(1); return nil })
				fallthrough
			case "sleeping":
				return true, jobs.Sleep(ctx, "long", time.Hour)
			case "failed":
				return false, cluster.Permanent(errors.New("no"))
			}
			return true, nil
		}, cluster.Concurrency(100)))
		wantError(t, startForTenants(t.Context(), n, each, "retrying blocking running undo sleeping failed done", func(b *jobs.BatchItem) {
			if strings.HasPrefix(b.ID, "blocking") {
				b.To = cluster.Key(b.ID)
			}
		}), nil)
		time.Sleep(5 * time.Second) // Each job reaches its state.

		wantCanceled(t, n, jobs.Filter{Kind: "flow"}, 5*each)
		c.Settle()
		wantQueuedFlows(t, n, 0)
		states := count(t, n, jobs.Filter{}).States
		if states[jobs.Canceled] != 5*each || states[jobs.Failed] != each || states[jobs.Done] != each || undone.Load() != each {
			t.Errorf("the states are %v after %d undos, want 50 canceled, 10 failed and 10 done after 10", states, undone.Load())
		}
	})
}

func TestCancelAllRefusesWideFilters(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		_, n, _ := newPausedFlows(t)
		wantCanceled(t, n, ofTenant("a"), 0) // There is no bucket yet.
		start(t, n, "x", flow{})
		for _, f := range []jobs.Filter{
			{},
			{Labels: map[string]string{}},
			{State: " "},
			{Kind: " "},
			{WaitsFor: " "},
			ofTenant(""),
			{Kind: "flow", Limit: 1},
			{Kind: "flow", Cursor: "5-3"},
			{Kind: "flow", MaxWait: time.Second},
		} {
			if got, err := jobs.CancelAll(t.Context(), n, f); got != 0 || cluster.HTTPStatus(err) != http.StatusBadRequest {
				t.Errorf("CancelAll(%+v) = %d, %v; want status 400", f, got, err)
			}
		}
	})
}

// scriptedOperator acts at the stages of a bulk operation.
type scriptedOperator struct {
	confirm  func()
	progress func(verb string, done int)
}

func (o scriptedOperator) ConfirmCancel(int) error {
	if o.confirm != nil {
		o.confirm()
	}
	return nil
}

func (o scriptedOperator) ShowProgress(verb string, done, _ int) {
	if o.progress != nil {
		o.progress(verb, done)
	}
}

func TestInterruptedCancelAllLeavesNoMessageBehind(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		const all = 600
		_, n, _ := newPausedFlows(t)
		wantError(t, startForTenants(t.Context(), n, all, "a", nil), nil)
		ctx, interrupt := context.WithCancel(t.Context())
		defer interrupt()
		core.Of(n).Operator = scriptedOperator{progress: func(verb string, done int) {
			if verb == "Canceled" && done == 20 {
				interrupt()
			}
		}}

		first, err := jobs.CancelAll(ctx, n, ofTenant("a"))
		if first < 20 || first == all || !errors.Is(err, context.Canceled) {
			t.Fatalf("CancelAll() = %d, %v; want a part of %d and context.Canceled", first, err, all)
		}
		wantQueuedFlows(t, n, all-first)
		wantCanceled(t, n, ofTenant("a"), all-first)
		wantQueuedFlows(t, n, 0)
	})
}

func TestCancelAllFollowsChangesDuringTheCall(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		const all = 600 // The search takes several rounds.
		ctx := t.Context()
		_, n, _ := newPausedFlows(t)
		start(t, n, "moves", flow{}, jobs.Label("tenant", "a"))
		start(t, n, "replaced", flow{}, jobs.Label("tenant", "a"), cluster.After(time.Hour))
		wantError(t, startForTenants(ctx, n, all, "a", nil), nil)

		core.Of(n).Operator = scriptedOperator{
			progress: func(verb string, done int) {
				if verb == "Found" && done == 1 { // The record moves into the part that has been searched.
					wantError(t, jobs.Signal(ctx, n, "moves", "go", true), nil)
				}
			},
			confirm: func() {
				wantError(t, jobs.Cancel(ctx, n, "replaced"), nil)
				start(t, n, "replaced", flow{}, jobs.Label("tenant", "a"), jobs.ReplaceFailed())
			},
		}
		wantCanceled(t, n, ofTenant("a"), all+1)
		wantQueuedFlows(t, n, 1)
		wantFlow(t, n, "replaced", jobs.Waiting, "")
	})
}

func TestCanceledChildrenCostFewRepliesAndSpareOlderMessages(t *testing.T) {
	natstest.Heavy(t)
	for _, older := range []int{0, 100} {
		natstest.Bubble(t, func(t *testing.T) {
			const children = 300
			ctx, c := t.Context(), clustertest.New(t)
			n := c.Node("n", func(n *cluster.Node) {
				handleFlows(actOnID)(n)
				jobs.Handle(n, func(ctx context.Context, _ *cluster.Msg[export]) (bool, error) {
					if err := startForTenants(ctx, n, children, "child", nil); err != nil {
						return false, err
					}
					return true, jobs.Sleep(ctx, "long", time.Hour)
				})
			})
			wantError(t, n.PauseKind(ctx, "flow"), nil)
			wantError(t, startForTenants(ctx, n, older, "older", nil), nil)
			time.Sleep(5 * time.Second) // The pass begins behind those.
			start(t, n, "parent", export{})
			c.Settle()

			before := n.Conn().Stats().InMsgs
			wantError(t, jobs.CancelWithChildren(ctx, n, "parent"), nil)
			if replies := (n.Conn().Stats().InMsgs - before) / children; replies > 10 {
				t.Errorf("each child has cost %d replies, want at most 10", replies)
			}
			wantQueuedFlows(t, n, older)

			// The jobs have stopped, so their IDs are free without a wait.
			began := time.Now()
			start(t, n, "child7", flow{}, jobs.ReplaceFailed())
			if waited := time.Since(began); waited > time.Second {
				t.Errorf("the next job with the ID of a child has waited for %v, want no wait", waited)
			}
		})
	}
}

func TestCancelAllFindsFewJobsInALongQueue(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		const few, between = 8, 30
		_, n, _ := newPausedFlows(t)
		large := flow{strings.Repeat("x", 64<<10)} // Each counts as 64 messages toward the budget of the pass.
		for i := range few {
			start(t, n, fmt.Sprint("a", i), flow{}, jobs.Label("tenant", "a"))
			time.Sleep(time.Second) // The search for one job begins shortly before it.
			for range between {
				wantError(t, n.Send(t.Context(), cluster.Any(), large), nil)
			}
			time.Sleep(time.Second) // The same holds for the next job.
		}

		before := n.Conn().Stats().InBytes
		wantCanceled(t, n, ofTenant("a"), few)
		if got, whole := int(n.Conn().Stats().InBytes-before), few*between*len(large.Data); got > whole/2 {
			t.Errorf("CancelAll has read %d bytes of a queue of %d, want less than half", got, whole)
		}
		wantQueuedFlows(t, n, few*between)
	})
}

// The record has moved on whenever the search reads the place that it had a round trip earlier.
func TestCancelAllFindsAJobThatKeepsChanging(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		ctx := t.Context()
		server, err := testbed.Start(ctx, testbed.Config{})
		wantError(t, err, nil)
		t.Cleanup(server.Close)

		join := func(name string, latency time.Duration) *cluster.Node {
			link := server.NewLink(name)
			n, err := cluster.New(natstest.Dial(t, "", nats.InProcessServer(link)), cluster.Config{Cluster: "shop"})
			wantError(t, err, nil)
			t.Cleanup(func() { _ = n.Close() })
			handleFlows(actOnID)(n)
			wantError(t, n.Join(ctx), nil)
			link.SetLatency(func() time.Duration { return latency })
			return n
		}
		near, far := join("near", 0), join("far", 25*time.Millisecond)
		start(t, near, "busy", flow{}, jobs.Label("tenant", "a"), cluster.After(time.Hour))

		changing, stop := context.WithCancel(ctx)
		var changes sync.WaitGroup
		defer changes.Wait()
		defer stop()
		changes.Go(func() {
			for i := 0; changing.Err() == nil; i++ {
				_ = jobs.Signal(changing, near, "busy", fmt.Sprint("s", i), true) // The last one is interrupted.
				time.Sleep(20 * time.Millisecond)                                 // That is less than a round trip of the other node.
			}
		})

		core.Of(far).Operator = scriptedOperator{confirm: stop} // Otherwise, each write of the cancellation would conflict.
		wantCanceled(t, far, ofTenant("a"), 1)
	})
}
