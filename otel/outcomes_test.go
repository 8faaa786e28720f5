package catgaotel_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/jobs"
	catgaotel "github.com/catga/catga-go/otel"
)

type doomed struct{}

func (doomed) Kind() string { return "doomed" }

func runDoomed(ctx context.Context, _ *cluster.Msg[doomed]) (bool, error) {
	jobs.Undo(ctx, "refund", func(context.Context) error { return nil })
	return false, jobs.Do(ctx, "ship", func(context.Context) error { return cluster.Permanent(errors.New("the carrier is down")) })
}

func TestMetricsOfJobOutcomes(t *testing.T) {
	reader := metric.NewManualReader()
	otel.SetMeterProvider(metric.NewMeterProvider(metric.WithReader(reader)))
	var read metricdata.ResourceMetrics
	clustertest.FakeTime(t, func(t *testing.T) {
		node := clustertest.New(t).Node("shop-1", func(n *cluster.Node) { jobs.Handle(n, runDoomed) })
		stop, err := catgaotel.Measure(node)
		if err != nil {
			t.Fatal(err)
		}
		for i := range 5 {
			err = errors.Join(err, jobs.Start(t.Context(), node, fmt.Sprint(i), cluster.Any(), doomed{}))
		}
		time.Sleep(5900 * time.Millisecond) // The time is fake.
		if err := errors.Join(err, reader.Collect(t.Context(), &read), stop()); err != nil {
			t.Fatal(err)
		}
	})
	got := map[string]int64{}
	for _, m := range read.ScopeMetrics[0].Metrics {
		counter, _ := m.Data.(metricdata.Sum[int64])
		for _, p := range counter.DataPoints {
			outcome, _ := p.Attributes.Value("outcome")
			step, _ := p.Attributes.Value("type")
			got[m.Name+" "+outcome.AsString()+step.AsString()] = p.Value
		}
		gauge, _ := m.Data.(metricdata.Gauge[float64])
		for _, p := range gauge.DataPoints {
			problem, _ := p.Attributes.Value("problem")
			got[m.Name+" "+problem.AsString()] = int64(p.Value)
		}
	}
	for name, want := range map[string]int64{
		"catga.jobs.ended undone":          5,
		"catga.jobs.ended done":            0,
		"catga.jobs.step_failures step":    5,
		"catga.jobs.step_failures undo":    0,
		"catga.jobs.missed_signals ":       0,
		"catga.jobs.incident jobs_failing": 5,
	} {
		if n, ok := got[name]; !ok || n != want {
			t.Errorf("%s is %d (reported: %v), want %d", name, n, ok, want)
		}
	}
}
