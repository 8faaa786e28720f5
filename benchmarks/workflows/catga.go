package workflows

import (
	"context"
	"encoding/json"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/benchmarks/workflows/workload"
	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/jobs"
)

// tunedConcurrency is the number of handler slots of the tuned node. The peers run at least 1,000 workflows at a time
// by default.
const tunedConcurrency = 1000

var roleCatga = bench.AddRole("workflows-catga", func(ctx context.Context, in *json.Decoder, out *json.Encoder) error {
	return workload.Serve(ctx, in, out, openCatga)
})

// order is the job that runs the workflow of package workload.
type order struct{}

func (order) Kind() string { return "order" }

type catgaEngine struct {
	conn  *nats.Conn
	node  *cluster.Node
	probe *workload.Probe
}

func openCatga(ctx context.Context, cfg workload.Config, probe *workload.Probe) (workload.Engine, error) {
	conn, err := cluster.Dial(ctx, cfg.URL)
	if err != nil {
		return nil, err
	}
	node, err := cluster.New(conn, cluster.Config{Cluster: "bench", Node: "worker"})
	if err != nil {
		conn.Close()
		return nil, err
	}
	e := &catgaEngine{conn: conn, node: node, probe: probe}
	if cfg.Tuned {
		jobs.Handle(node, e.runWorkflow, cluster.Concurrency(tunedConcurrency))
	} else {
		jobs.Handle(node, e.runWorkflow)
	}
	return e, node.Join(ctx)
}

func (e *catgaEngine) runWorkflow(ctx context.Context, m *cluster.Msg[order]) (text string, err error) {
	step := func(name, word string) (string, error) {
		return jobs.Step(ctx, name, func(ctx context.Context) (string, error) { return workload.Step(ctx, text, word) })
	}
	text = m.ID
	for _, name := range workload.FirstSteps() {
		if text, err = step(name, name); err != nil {
			return "", err
		}
	}
	e.probe.MarkWaiting(m.ID)
	value, err := jobs.AwaitSignal[string](ctx, workload.SignalName, workload.SignalTimeout)
	if err != nil {
		return "", err
	}
	e.probe.MarkResumed(m.ID)
	return step("finish", value)
}

func (e *catgaEngine) Start(ctx context.Context, id string) (workload.Result, error) {
	result := func(ctx context.Context) (string, error) { return jobs.Result[string](ctx, e.node, id) }
	return result, jobs.Start(ctx, e.node, id, cluster.Any(), order{})
}

func (e *catgaEngine) Signal(ctx context.Context, id, value string) error {
	return jobs.Signal(ctx, e.node, id, workload.SignalName, value)
}

func (e *catgaEngine) Close() {
	_ = e.node.Close()
	e.conn.Close()
}
