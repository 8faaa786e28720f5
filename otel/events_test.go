package catgaotel_test

import (
	"context"
	"slices"
	"testing"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/propagation"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	catgaotel "github.com/catga/catga-go/otel"
)

func TestEachGroupLinksToThePublisher(t *testing.T) {
	natstest.Scenario(t)
	spans := tracetest.NewSpanRecorder()
	otel.SetTracerProvider(sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans)))
	otel.SetTextMapPropagator(propagation.TraceContext{})
	c, groups := clustertest.New(t), []string{"billing", "mail"}
	n := c.Join(catgaotel.Trace(cluster.Config{Node: "orders"}), func(n *cluster.Node) {
		for _, group := range groups {
			cluster.Subscribe(n, group, func(context.Context, *cluster.Msg[ship]) error { return nil })
		}
	})
	if err := n.Publish(t.Context(), ship{1}); err != nil {
		t.Fatal(err)
	}
	c.Settle()
	publisher := spans.Started()[0].SpanContext().SpanID()
	for _, group := range groups {
		if !slices.ContainsFunc(spans.Ended(), func(s sdktrace.ReadOnlySpan) bool {
			return slices.Contains(s.Attributes(), attribute.String("messaging.consumer.group.name", group)) &&
				len(s.Links()) == 1 && s.Links()[0].SpanContext.SpanID() == publisher
		}) {
			t.Errorf("no span of %s links to that of the publisher", group)
		}
	}
}
