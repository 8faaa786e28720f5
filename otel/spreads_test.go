package catgaotel_test

import (
	"context"
	"testing"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	catgaotel "github.com/catga/catga-go/otel"
)

func TestGaugesOfASpread(t *testing.T) {
	reader := metric.NewManualReader()
	otel.SetMeterProvider(metric.NewMeterProvider(metric.WithReader(reader)))
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		node := c.Node("shop-1", func(n *cluster.Node) {
			_ = cluster.Spread(n, "scrape", func(ctx context.Context, _ string, _ cluster.Term) error {
				<-ctx.Done()
				return nil
			}).Set([]string{"a", "b"})
		})
		c.Settle()
		stop, err := catgaotel.Measure(node)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = stop() }()
		var read metricdata.ResourceMetrics
		if err := reader.Collect(t.Context(), &read); err != nil {
			t.Fatal(err)
		}
		values := map[string]float64{}
		for _, m := range read.ScopeMetrics[0].Metrics {
			if g, _ := m.Data.(metricdata.Gauge[float64]); len(g.DataPoints) == 1 {
				values[m.Name] = g.DataPoints[0].Value
			}
		}
		for name, want := range map[string]float64{"keys": 2, "running": 2, "failing": 0, "blocked": 0, "lists_differ": 0} {
			if got, ok := values["catga.spread."+name]; !ok || got != want {
				t.Errorf("%s is %v (reported: %v), want %v", name, got, ok, want)
			}
		}
	})
}
