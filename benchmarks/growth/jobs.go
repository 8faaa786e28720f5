package growth

import (
	"context"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/jobs"
)

var jobOperations = []operation{
	{name: "job_start", size: 20_000, unit: "jobs", note: "Start", run: measureEnqueue(startJobs)},
	{
		name: "job_result", size: 10_000, unit: "jobs", run: measureResult,
		note: "each job has a caller in Result while 3 workers run them",
	},
	{name: "job_cancel", size: 10_000, unit: "jobs", note: "Cancel and Get each waiting job", run: measureJobCancel},
	{
		name: "job_signal", size: 10_000, unit: "jobs", run: measureSignals,
		note: "all jobs suspend in AwaitSignal, then each gets its Signal and finishes",
	},
	{name: "job_list", size: 20_000, unit: "jobs", note: "List, all pages of 100", run: measureJobList},
}

func registerJob(node *cluster.Node) {
	jobs.Handle(node, func(_ context.Context, m *cluster.Msg[item]) (int, error) { return m.Body.N, nil })
}

func startJobs(ctx context.Context, client *cluster.Node, count int) error {
	return forEach(ctx, count, func(ctx context.Context, i int) error {
		return jobs.Start(ctx, client, itemName(i), cluster.Any(), newItem(i))
	})
}

// queueJobs returns a client that has started t.size jobs while no worker is running.
func queueJobs(ctx context.Context, t *trial) (*cluster.Node, error) {
	client, err := t.observeStoppedService(ctx, registerJob)
	if err != nil {
		return nil, err
	}
	return client, startJobs(ctx, client, t.size)
}

func measureResult(ctx context.Context, t *trial) error {
	client, err := queueJobs(ctx, t)
	if err != nil {
		return err
	}
	return t.measure(func() error {
		return runConcurrently(ctx, t.size+1, func(ctx context.Context, i int) error {
			if i == t.size {
				_, err := t.joinMany(ctx, workers, registerJob)
				return err
			}
			result, err := jobs.Result[int](ctx, client, itemName(i))
			if err != nil {
				return err
			}
			return expect("result", result, i)
		})
	})
}

func measureJobCancel(ctx context.Context, t *trial) error {
	client, err := queueJobs(ctx, t)
	if err != nil {
		return err
	}
	return t.measure(func() error {
		return forEach(ctx, t.size, func(ctx context.Context, i int) error {
			if err := jobs.Cancel(ctx, client, itemName(i)); err != nil {
				return err
			}
			job, err := jobs.Get(ctx, client, itemName(i))
			if err != nil {
				return err
			}
			return expect("state", job.State, jobs.Canceled)
		})
	})
}

func measureSignals(ctx context.Context, t *trial) error {
	started := newChecklist(t.size)
	client, err := startService(ctx, t, workers, func(node *cluster.Node) {
		jobs.Handle(node, func(ctx context.Context, m *cluster.Msg[item]) (int, error) {
			defer started.mark(m.Body.N) // The handler is unwound once the job is suspended.
			return jobs.AwaitSignal[int](ctx, "approval", time.Hour)
		})
	})
	if err != nil {
		return err
	}
	return t.measure(func() error {
		if err := startJobs(ctx, client, t.size); err != nil {
			return err
		}
		if err := started.wait(ctx); err != nil {
			return err
		}
		err := forEach(ctx, t.size, func(ctx context.Context, i int) error {
			return jobs.Signal(ctx, client, itemName(i), "approval", i)
		})
		if err != nil {
			return err
		}
		return forEach(ctx, t.size, func(ctx context.Context, i int) error {
			result, err := jobs.Result[int](ctx, client, itemName(i))
			if err != nil {
				return err
			}
			return expect("result", result, i)
		})
	})
}

func measureJobList(ctx context.Context, t *trial) error {
	client, err := queueJobs(ctx, t)
	if err != nil {
		return err
	}
	found := map[string]bool{}
	return t.measure(func() error {
		for filter := (jobs.Filter{Limit: pageSize}); ; {
			page, err := jobs.List(ctx, client, filter)
			if err != nil {
				return err
			}
			for _, job := range page.Jobs {
				found[job.ID] = true
			}
			if filter.Cursor = page.Next; page.Next == "" {
				return expect("jobs", len(found), t.size)
			}
		}
	})
}
