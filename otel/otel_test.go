package catgaotel_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	"go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.uber.org/goleak"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	catgaotel "github.com/catga/catga-go/otel"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

type order struct{ N int }

func (order) Kind() string { return "order.place" }

type ship struct{ N int }

func (ship) Kind() string { return "order.ship" }

// An order is sent by one node and handled by another one, which fails once and then sends a message on: that is one
// trace.
func TestTraceOverNodesAndRetries(t *testing.T) {
	spans := tracetest.NewInMemoryExporter()
	reader := metric.NewManualReader()
	otel.SetTracerProvider(trace.NewTracerProvider(trace.WithSyncer(spans)))
	otel.SetMeterProvider(metric.NewMeterProvider(metric.WithReader(reader)))
	otel.SetTextMapPropagator(propagation.TraceContext{})

	c := clustertest.New(t)
	var failed atomic.Bool
	sender := c.Join(catgaotel.Trace(cluster.Config{Node: "gateway"}), func(n *cluster.Node) {
		cluster.Handle(n, func(context.Context, *cluster.Msg[ship]) error { return nil })
	})
	c.Join(catgaotel.Trace(cluster.Config{Node: "orders"}), func(n *cluster.Node) {
		cluster.Handle(n, func(ctx context.Context, m *cluster.Msg[order]) error {
			if !failed.Swap(true) {
				return cluster.RetryAfter(time.Hour, errors.New("not yet"))
			}
			return n.Send(ctx, cluster.Any(), ship(m.Body))
		})
	})
	stop, err := catgaotel.Measure(sender)
	if err != nil {
		t.Fatal(err)
	}
	if err := sender.Send(t.Context(), cluster.Any(), order{7}); err != nil {
		t.Fatal(err)
	}
	c.Advance(time.Hour)
	want := map[string]int{"send order.place": 1, "process order.place": 2, "send order.ship": 1, "process order.ship": 1}
	traces, errored := map[string]bool{}, 0
	for _, s := range spans.GetSpans() {
		want[s.Name]--
		operation := attribute.String("messaging.operation.type", strings.Fields(s.Name)[0])
		if !slices.Contains(s.Attributes, operation) {
			t.Errorf("span %q has the attributes %v, want %v among them", s.Name, s.Attributes, operation)
		}
		traces[s.SpanContext.TraceID().String()] = true
		if s.Status.Description == "not yet" {
			errored++
		}
	}
	for name, missing := range want {
		if missing != 0 {
			t.Errorf("%d spans %q are missing", missing, name)
		}
	}
	if len(traces) != 1 || errored != 1 {
		t.Errorf("the spans are in %d traces, and %d have failed: want 1 and 1", len(traces), errored)
	}

	var read metricdata.ResourceMetrics
	if err := reader.Collect(t.Context(), &read); err != nil {
		t.Fatal(err)
	}
	names := map[string]bool{}
	for _, s := range read.ScopeMetrics {
		for _, m := range s.Metrics {
			names[m.Name] = true
		}
	}
	for _, name := range []string{"messaging.process.duration", "messaging.client.operation.duration", "catga.members", "catga.queue.waiting", "catga.queue.oldest", "catga.dead_letters", "catga.handlers.active"} {
		if !names[name] {
			t.Errorf("there is no metric %s", name)
		}
	}
	if err := stop(); err != nil {
		t.Error(err)
	}
}
