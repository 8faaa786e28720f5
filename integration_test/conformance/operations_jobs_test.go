package conformance

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/jobs"
)

var jobOperations = []operation{
	{"jobs.Start with FailIfExists", func(c *cell) error {
		return jobs.Start(c.beginSend(), c.node, c.id, cluster.Any(), task[workJob]{Name: c.id}, jobs.FailIfExists())
	}},
	{"jobs.Start with Coalesce", func(c *cell) error {
		return jobs.Start(c.beginSend(), c.node, c.id, cluster.Any(), task[workJob]{Name: c.id}, jobs.Coalesce())
	}},
	{"jobs.StartBatch", func(c *cell) error {
		return jobs.StartBatch(c.beginSend(), c.node, []jobs.BatchItem{
			{ID: c.id + "a", To: cluster.Any(), Message: task[workJob]{}},
			{ID: c.id + "b", To: cluster.Any(), Message: task[workJob]{Name: c.id}},
		})
	}},
	{"jobs.Pack", func(c *cell) error {
		_, err := jobs.Pack(c.begin(), c.node, c.id, cluster.Any(), task[workJob]{})
		return err
	}},
	{"jobs.SendPacked", func(c *cell) error {
		packed, err := jobs.Pack(c.ctx, c.node, c.id, cluster.Any(), task[workJob]{Name: c.id})
		c.must(err)
		return jobs.SendPacked(c.beginSend(), c.node, []cluster.Packed{packed})
	}},
	{"jobs.Get", func(c *cell) error {
		c.finishJob()
		got, err := jobs.Get(c.begin(), c.node, c.id)
		return expect(err, got.State, jobs.Done)
	}},
	{"jobs.Inspect", func(c *cell) error {
		c.failJob()
		got, err := jobs.Inspect(c.begin(), c.node, c.id)
		return expect(err, got.DeadLetter > 0, true)
	}},
	{"jobs.Input", func(c *cell) error {
		c.finishJob()
		got, err := jobs.Input[task[scripted]](c.begin(), c.node, c.id)
		return expect(err, got.Name, c.id)
	}},
	{"jobs.Result", func(c *cell) error {
		c.finishJob()
		got, err := jobs.Result[int](c.begin(), c.node, c.id)
		return expect(err, got, answer)
	}},
	{"jobs.Family", func(c *cell) error {
		c.suspendParent()
		got, err := jobs.Family(c.begin(), c.node, c.id)
		return expect(err, len(got), 2)
	}},
	{"jobs.List", func(c *cell) error {
		c.finishJob()
		got, err := jobs.List(c.begin(), c.node, jobs.Filter{Labels: map[string]string{"cell": c.id}})
		return expect(err, len(got.Jobs), 1)
	}},
	{"jobs.Count", func(c *cell) error {
		c.finishJob()
		got, err := jobs.Count(c.begin(), c.node, jobs.Filter{Labels: map[string]string{"cell": c.id}})
		return expect(err, got.States[jobs.Done], 1)
	}},
	{"jobs.Cancel", func(c *cell) error {
		c.suspendJob(awaitValue)
		c.hasEffect = c.isJob(c.id, jobs.Canceled)
		return jobs.Cancel(c.begin(), c.node, c.id)
	}},
	{"jobs.CancelWithChildren", func(c *cell) error {
		c.suspendParent()
		c.hasEffect = c.isJob(c.id+"child", jobs.Canceled)
		return jobs.CancelWithChildren(c.begin(), c.node, c.id)
	}},
	{"jobs.CancelAll", func(c *cell) error {
		c.suspendJob(awaitValue)
		c.hasEffect = c.isJob(c.id, jobs.Canceled)
		_, err := jobs.CancelAll(c.begin(), c.node, jobs.Filter{Labels: map[string]string{"cell": c.id}})
		return err
	}},
	{"jobs.Delete", func(c *cell) error {
		c.finishJob()
		c.hasEffect = func() bool {
			_, err := jobs.Get(c.ctx, c.node, c.id)
			return errors.Is(err, jobs.ErrNotFound)
		}
		return jobs.Delete(c.begin(), c.node, c.id)
	}},
	{"jobs.Retry", func(c *cell) error {
		c.failJob()
		c.hasEffect = c.isJob(c.id, jobs.Done)
		return jobs.Retry(c.begin(), c.node, c.id)
	}},
	{"jobs.RetryWithChildren", func(c *cell) error {
		c.failJob()
		c.hasEffect = c.isJob(c.id, jobs.Done)
		return jobs.RetryWithChildren(c.begin(), c.node, c.id)
	}},
	{"jobs.Signal", func(c *cell) error {
		c.suspendJob(awaitValue)
		c.hasEffect = c.isJob(c.id, jobs.Done)
		return jobs.Signal(c.begin(), c.node, c.id, "signal", 1)
	}},
	{"jobs.Push", func(c *cell) error {
		c.suspendJob(awaitValue)
		c.hasEffect = c.isJob(c.id, jobs.Done)
		return jobs.Push(c.begin(), c.node, c.id, "queue", 1)
	}},
	{"jobs.PushOrStart", func(c *cell) error {
		c.workflows.Store(c.id, awaitValue)
		c.hasEffect = c.isJob(c.id, jobs.Done)
		return jobs.PushOrStart(c.begin(), c.node, c.id, "queue", 1, cluster.Any(), task[scripted]{})
	}},
	{"jobs.SkipUndo", func(c *cell) error {
		c.startJob(func(ctx context.Context) error {
			jobs.Undo(ctx, "undo", func(context.Context) error { return cluster.Permanent(errFailed) })
			return cluster.Permanent(errFailed)
		})
		c.await("the undo has failed", c.isJob(c.id, jobs.Failed))
		return jobs.SkipUndo(c.begin(), c.node, c.id, "undo")
	}},
}

// workflowOperations take the context of a handler. The deadline applies to the caller that waits for the job.
var workflowOperations = []operation{
	{"jobs.Step", func(c *cell) error {
		return c.runWorkflow(func(ctx context.Context) error {
			got, err := jobs.Step(ctx, "step", computeAnswer)
			return expect(err, got, answer)
		})
	}},
	{"jobs.TryStep", func(c *cell) error {
		return c.runWorkflow(func(ctx context.Context) error {
			got, err := jobs.TryStep(ctx, "step", cluster.RetryPolicy{}, computeAnswer)
			return expect(err, got, answer)
		})
	}},
	{"jobs.Do", func(c *cell) error {
		return c.runWorkflow(func(ctx context.Context) error { return jobs.Do(ctx, "step", doNothing) })
	}},
	{"jobs.Undo", func(c *cell) error {
		return c.runWorkflow(func(ctx context.Context) error {
			jobs.Undo(ctx, "undo", doNothing)
			return jobs.Do(ctx, "step", doNothing)
		})
	}},
	{"jobs.Progress", func(c *cell) error {
		return c.runWorkflow(func(ctx context.Context) error {
			jobs.Progress(ctx, "half")
			return nil
		})
	}},
	{"jobs.Sleep", func(c *cell) error {
		return c.runWorkflow(func(ctx context.Context) error { return jobs.Sleep(ctx, "sleep", 100*time.Millisecond) })
	}},
	{"jobs.AwaitSignal", func(c *cell) error {
		return c.runWorkflow(func(ctx context.Context) error {
			got, err := jobs.AwaitSignal[int](ctx, "signal", time.Hour)
			return expect(err, got, answer)
		})
	}},
	{"jobs.AwaitAny", func(c *cell) error {
		return c.runWorkflow(awaitValue)
	}},
	{"jobs.AwaitJobs", func(c *cell) error {
		c.must(jobs.Start(c.ctx, c.node, c.id+"other", cluster.Any(), task[scripted]{}))
		return c.runWorkflow(func(ctx context.Context) error { return jobs.AwaitJobs(ctx, c.id+"other") })
	}},
	{"jobs.Continue", func(c *cell) error {
		var hasContinued atomic.Bool
		return c.runWorkflow(func(ctx context.Context) error {
			if hasContinued.Swap(true) {
				return nil
			}
			return jobs.Continue(ctx, task[scripted]{})
		})
	}},
}

func doNothing(context.Context) error { return nil }

func computeAnswer(context.Context) (int, error) { return answer, nil }

func awaitValue(ctx context.Context) error {
	_, err := jobs.AwaitAny(ctx, "wait", time.Hour, jobs.OnSignal("signal", new(int)), jobs.OnPush("queue", new(int)))
	return err
}

func (c *cell) startJob(workflow func(context.Context) error) {
	c.workflows.Store(c.id, workflow)
	c.must(jobs.Start(c.ctx, c.node, c.id, cluster.Any(), task[scripted]{Name: c.id}, jobs.Label("cell", c.id)))
}

func (c *cell) isJob(id string, want jobs.State) func() bool {
	return func() bool {
		job, _ := jobs.Get(c.ctx, c.node, id)
		return job.State == want
	}
}

func (c *cell) finishJob() {
	c.startJob(doNothing)
	c.await("the job is done", c.isJob(c.id, jobs.Done))
}

// failJob leaves a failed job that succeeds when it is retried.
func (c *cell) failJob() {
	c.startJob(func(context.Context) error { return cluster.Permanent(errFailed) })
	c.await("the job has failed", c.isJob(c.id, jobs.Failed))
	c.workflows.Delete(c.id)
}

func (c *cell) suspendJob(workflow func(context.Context) error) {
	c.startJob(workflow)
	c.onCleanup(func() { _ = jobs.CancelWithChildren(c.ctx, c.node, c.id) })
	c.await("the job is suspended", func() bool {
		job, _ := jobs.Get(c.ctx, c.node, c.id)
		return job.WaitsFor != ""
	})
}

// suspendParent leaves a job that waits for a suspended child.
func (c *cell) suspendParent() {
	child := c.id + "child"
	c.workflows.Store(child, awaitValue)
	c.suspendJob(func(ctx context.Context) error {
		if err := jobs.Start(ctx, c.worker, child, cluster.Any(), task[scripted]{}); err != nil {
			return err
		}
		return jobs.AwaitJobs(ctx, child)
	})
}

// runWorkflow calls f in a running job that has a signal, and waits for the result. No retry may hide an error of f.
func (c *cell) runWorkflow(f func(context.Context) error) error {
	c.startJob(func(ctx context.Context) error {
		<-c.started
		err := f(ctx)
		if err != nil && !errors.Is(err, cluster.ErrSnoozed) {
			c.t.Errorf("%s has returned %v to its handler, want its usual result", c.name, err)
		}
		return err
	})
	c.await("the job is running", c.isJob(c.id, jobs.Running))
	c.must(jobs.Signal(c.ctx, c.node, c.id, "signal", answer))

	got, err := jobs.Result[int](c.begin(), c.node, c.id)
	return expect(err, got, answer)
}
