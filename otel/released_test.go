package catgaotel_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	"go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/releasetest"
	catgaotel "github.com/catga/catga-go/otel"
)

// TestReleasedTelemetry compares the names, types, units and attributes of metrics and spans with a golden file.
// Alerts and dashboards depend on all of them.
func TestReleasedTelemetry(t *testing.T) {
	spans, reader := tracetest.NewInMemoryExporter(), metric.NewManualReader()
	otel.SetTracerProvider(trace.NewTracerProvider(trace.WithSyncer(spans)))
	otel.SetMeterProvider(metric.NewMeterProvider(metric.WithReader(reader)))
	c := clustertest.New(t)
	node := c.Join(catgaotel.Trace(cluster.Config{Node: "a"}), func(n *cluster.Node) {
		n.HandleRaw("job", func(context.Context, *cluster.Msg[cluster.Raw]) (cluster.Raw, error) {
			return cluster.Raw{}, cluster.Permanent(errors.New("out of stock"))
		})
		releasetest.HandleWorkload(n)
	})
	stop, err := catgaotel.Measure(node)
	if err != nil {
		t.Fatal(err)
	}
	job := cluster.Raw{Name: "job", Data: []byte("{}")}
	if err := node.Send(t.Context(), cluster.Any(), job); err != nil {
		t.Fatal(err)
	}
	if _, err := node.CallRaw(t.Context(), cluster.Any(), job); err == nil {
		t.Fatal("the call succeeded although its handler failed")
	}
	c.Settle()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := releasetest.StartWorkload(ctx, node); err != nil {
		t.Fatal(err)
	}
	var collected metricdata.ResourceMetrics
	if err := errors.Join(reader.Collect(t.Context(), &collected), stop()); err != nil {
		t.Fatal(err)
	}

	facts := releasetest.Facts{}
	addAttributes := func(owner string, attributes []attribute.KeyValue) {
		for _, a := range attributes {
			if a.Key == "messaging.message.id" { // The value is random.
				facts.Add("%s: %s", owner, a.Key)
			} else {
				facts.Add("%s: %s = %v", owner, a.Key, a.Value.AsInterface())
			}
		}
	}
	for _, scope := range collected.ScopeMetrics {
		facts.Add("scope %s", scope.Scope.Name)
		for _, m := range scope.Metrics {
			facts.Add("metric %s: %T in %s", m.Name, m.Data, m.Unit)
			switch data := m.Data.(type) {
			case metricdata.Gauge[float64]:
				for _, point := range data.DataPoints {
					addAttributes("metric "+m.Name, point.Attributes.ToSlice())
				}
			case metricdata.Histogram[float64]:
				for _, point := range data.DataPoints {
					addAttributes("metric "+m.Name, point.Attributes.ToSlice())
				}
			}
		}
	}
	for _, span := range spans.GetSpans() {
		facts.Add("span %s: %s", span.Name, span.SpanKind)
		addAttributes("span "+span.Name, span.Attributes)
	}
	if err := facts.Check("testdata/telemetry.txt"); err != nil {
		t.Error(err)
	}
}
