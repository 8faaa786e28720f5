package growth

import (
	"context"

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
