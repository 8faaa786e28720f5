package main

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"go.temporal.io/sdk/client"
	sdklog "go.temporal.io/sdk/log"
	"go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/catga/catga-go/benchmarks/workflows/workload"
)

const taskQueue, workflowType = "bench", "approval"

// temporalEngine runs the steps as activities. If it is tuned, it follows Temporal's guides to performance and latency:
// local activities, eager workflow start and poller autoscaling.
type temporalEngine struct {
	tuned  bool
	client client.Client
	worker worker.Worker
	probe  *workload.Probe
}

func openTemporal(ctx context.Context, cfg workload.Config, probe *workload.Probe, log *slog.Logger) (workload.Engine, error) {
	c, err := client.DialContext(ctx, client.Options{
		HostPort: cfg.URL, Logger: sdklog.NewStructuredLogger(log),
		ConnectionOptions: client.ConnectionOptions{GetSystemInfoTimeout: time.Minute}, // The server may still be starting.
	})
	if err != nil {
		return nil, err
	}
	var opts worker.Options
	if cfg.Tuned {
		opts.WorkflowTaskPollerBehavior = worker.NewPollerBehaviorAutoscaling(worker.PollerBehaviorAutoscalingOptions{})
		opts.LocalActivityWorkerOnly = true
	}
	e := &temporalEngine{tuned: cfg.Tuned, client: c, worker: worker.New(c, taskQueue, opts), probe: probe}
	e.worker.RegisterWorkflowWithOptions(e.runWorkflow, workflow.RegisterOptions{Name: workflowType})
	e.worker.RegisterActivity(workload.Step)
	return e, e.worker.Start()
}

func (e *temporalEngine) runWorkflow(ctx workflow.Context, id string) (text string, err error) {
	text = id
	for _, name := range workload.FirstSteps() {
		if text, err = e.runStep(ctx, text, name); err != nil {
			return "", err
		}
	}
	e.probe.MarkWaiting(id)
	var value string
	if ok, _ := workflow.GetSignalChannel(ctx, workload.SignalName).ReceiveWithTimeout(ctx, workload.SignalTimeout, &value); !ok {
		return "", errors.New("timed out waiting for the signal")
	}
	e.probe.MarkResumed(id)
	return e.runStep(ctx, text, value)
}

func (e *temporalEngine) runStep(ctx workflow.Context, text, word string) (result string, err error) {
	if e.tuned {
		ctx = workflow.WithLocalActivityOptions(ctx, workflow.LocalActivityOptions{StartToCloseTimeout: time.Minute})
		err = workflow.ExecuteLocalActivity(ctx, workload.Step, text, word).Get(ctx, &result)
	} else {
		ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{StartToCloseTimeout: time.Minute})
		err = workflow.ExecuteActivity(ctx, workload.Step, text, word).Get(ctx, &result)
	}
	return result, err
}

func (e *temporalEngine) Start(ctx context.Context, id string) (workload.Result, error) {
	opts := client.StartWorkflowOptions{ID: id, TaskQueue: taskQueue, EnableEagerStart: e.tuned}
	run, err := e.client.ExecuteWorkflow(ctx, opts, workflowType, id)
	return func(ctx context.Context) (result string, err error) {
		err = run.Get(ctx, &result)
		return result, err
	}, err
}

func (e *temporalEngine) Signal(ctx context.Context, id, value string) error {
	return e.client.SignalWorkflow(ctx, id, "", workload.SignalName, value)
}

func (e *temporalEngine) Close() {
	e.worker.Stop()
	e.client.Close()
}
