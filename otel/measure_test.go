package catgaotel_test

import (
	"context"
	"testing"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"github.com/catga/catga-go/clustertest"
	catgaotel "github.com/catga/catga-go/otel"
)

// A node that cannot reach the cluster does not know its members. The others say that one is lost.
func TestMembersWhileCutOff(t *testing.T) {
	reader := metric.NewManualReader()
	otel.SetMeterProvider(metric.NewMeterProvider(metric.WithReader(reader)))
	c := clustertest.New(t)
	oldest := c.Node("shop-1", nil)
	c.Node("shop-2", nil)
	stop, err := catgaotel.Measure(oldest)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = stop() }()
	up := func() (values []float64) {
		var read metricdata.ResourceMetrics
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := reader.Collect(ctx, &read); err != nil {
			t.Errorf("a periodic reader would export no metrics at all: %v", err)
		}
		for _, s := range read.ScopeMetrics {
			for _, m := range s.Metrics {
				if g, ok := m.Data.(metricdata.Gauge[float64]); ok && m.Name == "catga.members" {
					for _, p := range g.DataPoints {
						if state, _ := p.Attributes.Value("state"); state.AsString() == "up" {
							values = append(values, p.Value)
						}
					}
				}
			}
		}
		return values
	}
	if got := up(); len(got) != 1 || got[0] != 2 {
		t.Errorf("%v nodes are up, want 2", got)
	}
	c.Cut("shop-1")
	c.Settle()
	if got := up(); len(got) > 0 {
		t.Errorf("a node that is cut off says that %v nodes are up", got)
	}
}
