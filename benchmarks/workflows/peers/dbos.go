package main

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/dbos-inc/dbos-transact-golang/dbos"

	"github.com/catga/catga-go/benchmarks/workflows/workload"
)

// dbosEngine runs each workflow in the process that starts it. That is the default of DBOS, and needs fewer
// transactions than a queue.
type dbosEngine struct {
	dbos  dbos.Context
	probe *workload.Probe
}

// openDBOS configures neither Conductor nor an enterprise feature, so DBOS contacts only its database.
func openDBOS(ctx context.Context, cfg workload.Config, probe *workload.Probe, log *slog.Logger) (workload.Engine, error) {
	if cfg.Tuned {
		cfg.URL += fmt.Sprintf(" pool_max_conns=%d", workload.Clients)
	}
	c, err := dbos.NewContext(ctx, dbos.Config{AppName: "bench", DatabaseURL: cfg.URL, Logger: log})
	if err != nil {
		return nil, err
	}
	e := &dbosEngine{dbos: c, probe: probe}
	dbos.RegisterWorkflow(c, e.runWorkflow)
	return e, dbos.Launch(c)
}

func (e *dbosEngine) runWorkflow(ctx dbos.Context, id string) (text string, err error) {
	step := func(name, word string) (string, error) {
		body := func(ctx context.Context) (string, error) { return workload.Step(ctx, text, word) }
		return dbos.RunAsStep(ctx, body, dbos.WithStepName(name))
	}
	text = id
	for _, name := range workload.FirstSteps() {
		if text, err = step(name, name); err != nil {
			return "", err
		}
	}
	e.probe.MarkWaiting(id)
	value, err := dbos.Recv[string](ctx, workload.SignalName, workload.SignalTimeout)
	if err != nil {
		return "", err
	}
	e.probe.MarkResumed(id)
	return step("finish", value)
}

func (e *dbosEngine) Start(_ context.Context, id string) (workload.Result, error) {
	handle, err := dbos.RunWorkflow(e.dbos, e.runWorkflow, id, dbos.WithWorkflowID(id))
	return func(ctx context.Context) (string, error) {
		deadline, _ := ctx.Deadline()
		return handle.GetResult(dbos.WithHandleTimeout(max(time.Until(deadline), time.Second)))
	}, err
}

func (e *dbosEngine) Signal(_ context.Context, id, value string) error {
	return dbos.Send(e.dbos, id, value, workload.SignalName)
}

func (e *dbosEngine) Close() { _ = dbos.Shutdown(e.dbos, 5*time.Second) }
