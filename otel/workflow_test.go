package catgaotel_test

import (
	"context"
	"testing"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
	catgaotel "github.com/catga/catga-go/otel"
)

func TestTraceContinuesAcrossWaits(t *testing.T) {
	natstest.Scenario(t)
	spans := tracetest.NewInMemoryExporter()
	otel.SetTracerProvider(trace.NewTracerProvider(trace.WithSyncer(spans)))
	otel.SetTextMapPropagator(propagation.TraceContext{})
	c := clustertest.New(t)
	n := c.Join(catgaotel.Trace(cluster.Config{Node: "orders"}), func(n *cluster.Node) {
		jobs.Handle(n, func(ctx context.Context, _ *cluster.Msg[order]) (bool, error) {
			if err := jobs.Sleep(ctx, "pause", time.Hour); err != nil {
				return false, err
			}
			return jobs.AwaitSignal[bool](ctx, "paid", 24*time.Hour)
		})
	})
	ctx, request := otel.Tracer("test").Start(t.Context(), "request")
	defer request.End()
	if err := jobs.Start(ctx, n, "17", cluster.Any(), order{17}); err != nil {
		t.Fatal(err)
	}
	c.Advance(2 * time.Hour)
	if err := jobs.Signal(t.Context(), n, "17", "paid", true); err != nil {
		t.Fatal(err)
	}
	c.Settle()
	runs := 0
	for _, s := range spans.GetSpans() {
		if s.Name != "process order.place" {
			continue
		}
		if runs++; s.SpanContext.TraceID() != request.SpanContext().TraceID() || s.Status.Code == codes.Error {
			t.Errorf("run %d has the trace %v and the status %v", runs, s.SpanContext.TraceID(), s.Status)
		}
	}
	if runs != 3 {
		t.Errorf("%d spans, want one for the start and one after each wait", runs)
	}
}
