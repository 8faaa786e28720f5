package catgaotel_test

import (
	"context"
	"testing"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	catgaotel "github.com/catga/catga-go/otel"
)

type throttled struct{}

func (throttled) Kind() string { return "throttled" }

func TestGaugesOfLanesGroupsAndPauses(t *testing.T) {
	reader := metric.NewManualReader()
	otel.SetMeterProvider(metric.NewMeterProvider(metric.WithReader(reader)))
	clustertest.FakeTime(t, func(t *testing.T) {
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		c := clustertest.New(t)
		ignore := func(context.Context, *cluster.Msg[throttled]) error { return nil }
		node := c.Node("shop-1", func(n *cluster.Node) {
			cluster.Handle(n, ignore, cluster.RateLimit(1, time.Hour))
			cluster.Subscribe(n, "billing", ignore)
		})
		must(node.PauseKind(t.Context(), "billing.on.throttled"))
		for range 3 {
			must(node.Send(t.Context(), cluster.Lane("org-17"), throttled{}))
			must(node.Publish(t.Context(), throttled{}))
		}
		time.Sleep(10 * time.Second) // The time is fake.
		stop, err := catgaotel.Measure(node)
		must(err)
		defer func() { must(stop()) }()
		var read metricdata.ResourceMetrics
		must(reader.Collect(t.Context(), &read))
		sums := map[string]float64{}
		for _, s := range read.ScopeMetrics {
			for _, m := range s.Metrics {
				g, _ := m.Data.(metricdata.Gauge[float64])
				for _, p := range g.DataPoints {
					limit, _ := p.Attributes.Value("limit")
					sums[m.Name+limit.AsString()] += p.Value
				}
			}
		}
		for name, want := range map[string]int{
			"catga.queue.held" + "kind-rate": 1, "catga.lanes.active": 1, "catga.lanes.largest_backlog": 2,
			"catga.group.lag": 3, "catga.group.oldest": 10, "catga.group.readable": 1, "catga.queue.paused": 10,
			"catga.server.state": 1,
		} {
			if int(sums[name]) != want {
				t.Errorf("%s is %v, want %d", name, sums[name], want)
			}
		}
	})
}
