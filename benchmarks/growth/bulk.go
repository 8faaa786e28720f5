package growth

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/dashboard"
	"github.com/catga/catga-go/jobs"
)

var bulkOperations = []operation{
	{
		name: "dead_replay_bulk", size: 5000, factor: 100, unit: "dead letters", note: "ReplayAll to a paused kind",
		run: measureReplay(sendItems, false, replayInGo),
	},
	{
		name: "dead_replay_keys", size: 5000, factor: 100, unit: "dead letters", note: "the same on 3 keys",
		run: measureReplay(sendKeyedItems, false, replayInGo),
	},
	{
		name: "dead_replay_jobs", size: 5000, factor: 100, unit: "dead letters", note: "the same for failed jobs",
		run: measureReplay(startTenantJobs, true, replayInGo),
	},
	{
		name: "dead_drop_bulk", size: 5000, factor: 100, unit: "dead letters", note: "DropAll",
		run: withDeadLetters(dropLetters, removesAll),
	},
	{
		name: "command_dead_replay", size: 5000, factor: 100, unit: "dead letters", note: "catga dead replay", runsCommand: true,
		run: measureReplay(sendItems, false, func(ctx context.Context, t *trial, _ *cluster.Node) error {
			return t.runBulkCommand(ctx, "dead", "replay", "--kind", item{}.Kind())
		}),
	},
	{
		name: "job_cancel_children", size: 5000, factor: 100, unit: "children", note: "CancelWithChildren of queued children",
		run: measureCancelTree(func(ctx context.Context, n *cluster.Node) error { return jobs.CancelWithChildren(ctx, n, parentID) }),
	},
	{
		name: "dashboard_cancel", size: 5000, factor: 100, unit: "children", note: "the same through the API",
		run: measureCancelTree(func(ctx context.Context, n *cluster.Node) error {
			return callDashboard(ctx, newJobsDashboard(n), http.MethodPost, "job/cancel", `{"id": "`+parentID+`", "children": true}`, new(any))
		}),
	},
	{
		name: "job_cancel_all", size: 4000, factor: 100, unit: "jobs", note: "CancelAll of every other job in a queue",
		run: measureCancelAll(registerJob, func(*jobs.BatchItem) {}, cancelInGo),
	},
	{
		name: "job_cancel_lane", size: 4000, factor: 100, unit: "jobs", note: "the same with a lane for each tenant",
		run: measureCancelAll(registerLimitedJob, moveToLane, cancelInGo),
	},
	{
		name: "job_cancel_delayed", size: 4000, factor: 100, unit: "jobs", note: "the same for delayed jobs",
		run: measureCancelAll(registerJob, func(b *jobs.BatchItem) { b.Options = append(b.Options, cluster.After(time.Hour)) }, cancelInGo),
	},
	{
		name: "command_jobs_cancel", size: 4000, factor: 100, unit: "jobs", note: "catga jobs cancel --label", runsCommand: true,
		run: measureCancelAll(registerJob, func(*jobs.BatchItem) {}, func(ctx context.Context, t *trial, _ *cluster.Node) error {
			return t.runBulkCommand(ctx, "jobs", "cancel", "--label", "tenant="+tenantOf(0))
		}),
	},
	{
		name: "command_jobs_delete", size: 4000, factor: 100, unit: "jobs", note: "catga jobs delete --state failed", runsCommand: true,
		run: measureDeleteFailed,
	},
	{
		name: "command_jobs_count", size: 90_000, factor: 100, unit: "jobs", note: "catga jobs count", runsCommand: true,
		run: measureCount(func(ctx context.Context, t *trial, _ *cluster.Node) (int, error) {
			var counts jobs.Counts
			err := t.runCommand(ctx, &counts, "jobs", "count")
			return counts.States[jobs.Waiting], err
		}),
	},
	{name: "dashboard_count", size: 90_000, factor: 100, unit: "jobs", note: "jobs/count, all slices", run: measureCount(countInDashboard)},
	{name: "test_advance", size: 3000, factor: 100, unit: "delayed messages", note: "clustertest's Advance", run: measureAdvance},
}

// bulkAction is the measured part of an operation.
type bulkAction func(ctx context.Context, t *trial, operator *cluster.Node) error

// itemSender sends count items, or starts them as jobs.
type itemSender func(ctx context.Context, n *cluster.Node, count int) error

// tenantOf alternates between two tenants.
func tenantOf(i int) string { return []string{"even", "odd"}[i%2] }

func sendItems(ctx context.Context, n *cluster.Node, count int) error {
	return sendBatches(ctx, n, cluster.Any(), count)
}

func sendKeyedItems(ctx context.Context, n *cluster.Node, count int) error {
	return sendEach(ctx, n, count, func(i int) cluster.Target { return cluster.Key(itemName(i % 3)) })
}

func startTenantJobs(ctx context.Context, n *cluster.Node, count int) error {
	return startBatches(ctx, n, count, func(*jobs.BatchItem) {})
}

// startBatches starts count jobs of two tenants, after passing each to adapt.
func startBatches(ctx context.Context, n *cluster.Node, count int, adapt func(*jobs.BatchItem)) error {
	items := make([]jobs.BatchItem, count)
	for i := range items {
		items[i] = jobs.BatchItem{ID: itemName(i), Message: newItem(i), Options: []cluster.SendOption{jobs.Label("tenant", tenantOf(i))}}
		adapt(&items[i])
	}
	for batch := range slices.Chunk(items, batchSize) {
		if err := jobs.StartBatch(ctx, n, batch); err != nil {
			return err
		}
	}
	return nil
}

// failAll returns an observer of a cluster in which t.size items have become dead letters, and whose kind is then paused.
func failAll(ctx context.Context, t *trial, send itemSender, asJobs bool) (*cluster.Node, error) {
	refusal := cluster.Permanent(errors.New("the provider is down"))
	operator, err := startService(ctx, t, 1, func(node *cluster.Node) {
		if asJobs {
			jobs.Handle(node, func(context.Context, *cluster.Msg[item]) (int, error) { return 0, refusal }, cluster.Concurrency(64))
		} else {
			cluster.Handle(node, func(context.Context, *cluster.Msg[item]) error { return refusal }, cluster.Concurrency(64))
		}
	})
	if err == nil {
		err = send(ctx, operator, t.size)
	}
	for dead := 0; err == nil && dead < t.size; {
		if err = sleep(ctx, 50*time.Millisecond); err == nil {
			dead, err = deadQueue{operator: operator}.count(ctx)
		}
	}
	if err != nil {
		return nil, err
	}
	return operator, operator.PauseKind(ctx, item{}.Kind())
}

func replayInGo(ctx context.Context, t *trial, operator *cluster.Node) error {
	count, err := operator.DeadLetters().ReplayAll(ctx, cluster.DeadFilter{Kind: item{}.Kind()})
	return errors.Join(err, expect("replayed", count, t.size))
}

func measureReplay(send itemSender, asJobs bool, replay bulkAction) func(context.Context, *trial) error {
	return func(ctx context.Context, t *trial) error {
		operator, err := failAll(ctx, t, send, asJobs)
		if err != nil {
			return err
		}
		if err := t.measure(func() error { return replay(ctx, t, operator) }); err != nil {
			return err
		}
		return errors.Join(expectQueued(ctx, operator, t.size), expectNoDeadLetters(ctx, operator))
	}
}

func measureDeleteFailed(ctx context.Context, t *trial) error {
	operator, err := failAll(ctx, t, startTenantJobs, true)
	if err != nil {
		return err
	}
	if err := t.measure(func() error { return t.runBulkCommand(ctx, "jobs", "delete", "--state", "failed") }); err != nil {
		return err
	}
	return expectNoDeadLetters(ctx, operator)
}

func expectNoDeadLetters(ctx context.Context, n *cluster.Node) error {
	left, err := deadQueue{operator: n}.count(ctx)
	return errors.Join(err, expect("dead letters left", left, 0))
}

// expectQueued verifies the number of items that wait, whether or not they are due.
func expectQueued(ctx context.Context, n *cluster.Node, want int) error {
	queued, err := n.Queued().Count(ctx, cluster.QueuedFilter{Kind: item{}.Kind()})
	return errors.Join(err, expect("queued messages", queued, want))
}

const parentID = "parent"

// parent is a job that starts items as its children.
type parent struct{ Children int }

// Kind implements cluster.Message.
func (parent) Kind() string { return "parent" }

func newJobsDashboard(n *cluster.Node) http.Handler {
	allowAll := func(*http.Request, dashboard.Action) error { return nil }
	return dashboard.Handler(n, dashboard.Config{Authorize: allowAll, Enable: []dashboard.Action{dashboard.Discard}})
}

func measureCancelTree(cancel func(context.Context, *cluster.Node) error) func(context.Context, *trial) error {
	return func(ctx context.Context, t *trial) error {
		operator, err := startService(ctx, t, 1, func(node *cluster.Node) {
			registerJob(node)
			jobs.Handle(node, func(ctx context.Context, m *cluster.Msg[parent]) (int, error) {
				if err := startTenantJobs(ctx, node, m.Body.Children); err != nil {
					return 0, err
				}
				return 0, jobs.Sleep(ctx, "sending", time.Hour)
			})
		})
		if err == nil {
			err = operator.PauseKind(ctx, item{}.Kind())
		}
		if err == nil {
			err = jobs.Start(ctx, operator, parentID, cluster.Any(), parent{t.size})
		}
		for job := (jobs.Job{}); err == nil && job.WaitsFor == ""; {
			if err = sleep(ctx, 50*time.Millisecond); err == nil {
				job, err = jobs.Get(ctx, operator, parentID)
			}
		}
		if err != nil {
			return err
		}

		if err := t.measure(func() error { return cancel(ctx, operator) }); err != nil {
			return err
		}
		return expectQueued(ctx, operator, 0)
	}
}

func registerLimitedJob(node *cluster.Node) {
	jobs.Handle(node, func(context.Context, *cluster.Msg[item]) (int, error) { return 0, nil },
		cluster.PerLane(func(string) cluster.LaneLimit { return cluster.LaneLimit{Concurrency: 2} }))
}

func moveToLane(b *jobs.BatchItem) { b.To = cluster.Lane(tenantOf(b.Message.(item).N)) }

func cancelInGo(ctx context.Context, t *trial, operator *cluster.Node) error {
	count, err := jobs.CancelAll(ctx, operator, jobs.Filter{Labels: map[string]string{"tenant": tenantOf(0)}})
	return errors.Join(err, expect("canceled", count, t.size))
}

// measureCancelAll cancels the t.size jobs of a tenant, which alternate with those of another one in a paused kind.
func measureCancelAll(register func(*cluster.Node), adapt func(*jobs.BatchItem), cancel bulkAction) func(context.Context, *trial) error {
	return func(ctx context.Context, t *trial) error {
		operator, err := startService(ctx, t, 1, register)
		if err == nil {
			err = operator.PauseKind(ctx, item{}.Kind())
		}
		if err == nil {
			err = startBatches(ctx, operator, 2*t.size, adapt)
		}
		if err != nil {
			return err
		}

		if err := t.measure(func() error { return cancel(ctx, t, operator) }); err != nil {
			return err
		}
		return expectQueued(ctx, operator, t.size)
	}
}

func measureCount(count func(context.Context, *trial, *cluster.Node) (int, error)) func(context.Context, *trial) error {
	return func(ctx context.Context, t *trial) error {
		operator, err := t.observeStoppedService(ctx, registerJob)
		if err == nil {
			err = startTenantJobs(ctx, operator, t.size)
		}
		if err != nil {
			return err
		}
		return t.measure(func() error {
			waiting, err := count(ctx, t, operator)
			return errors.Join(err, expect("waiting jobs", waiting, t.size))
		})
	}
}

func countInDashboard(ctx context.Context, _ *trial, operator *cluster.Node) (waiting int, err error) {
	h := newJobsDashboard(operator)
	for path := "jobs/count"; ; {
		var counts jobs.Counts
		err := callDashboard(ctx, h, http.MethodGet, path, "", &counts)
		waiting += counts.States[jobs.Waiting]
		if err != nil || counts.Next == "" {
			return waiting, err
		}
		path = "jobs/count?cursor=" + counts.Next
	}
}

// measureAdvance counts the in-memory server of clustertest as a part of the client, and measures no traffic.
func measureAdvance(ctx context.Context, t *trial) error {
	err := errors.New("clustertest has failed")
	hasRun := false
	testing.Init()
	testing.Benchmark(func(b *testing.B) { // Only this function provides a testing.TB outside of a test.
		if hasRun { // A short benchmark is repeated.
			return
		}
		hasRun = true

		var handled atomic.Int64
		c := clustertest.New(b)
		n := c.Node("a", func(node *cluster.Node) {
			cluster.Handle(node, func(context.Context, *cluster.Msg[item]) error {
				handled.Add(1)
				return nil
			})
		})
		failure := forEach(ctx, t.size, func(ctx context.Context, i int) error {
			return n.Send(ctx, cluster.Any(), newItem(i), cluster.After(time.Duration(i+1)*time.Hour))
		})
		if failure == nil {
			failure = t.measure(func() error {
				c.Advance(time.Duration(t.size) * time.Hour)
				return expect("handled", int(handled.Load()), t.size)
			})
		}
		err = failure
	})
	return err
}
