package catgaotel_test

import (
	"context"
	"testing"

	"github.com/nats-io/nats.go"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/propagation"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	catgaotel "github.com/catga/catga-go/otel"
)

func TestTraceKeepsTheHooksOfTheConfig(t *testing.T) {
	otel.SetTracerProvider(sdktrace.NewTracerProvider())
	otel.SetTextMapPropagator(propagation.TraceContext{})
	type tenantKey struct{}
	var sent, handled trace.TraceID
	var tenant any
	completed := 0
	cfg := cluster.Config{
		Node: "orders",
		Sending: func(ctx context.Context, _, _ string) (context.Context, func(error)) {
			sent = trace.SpanContextFromContext(ctx).TraceID()
			return context.WithValue(ctx, tenantKey{}, "acme"), func(error) { completed++ }
		},
		Inject: func(ctx context.Context, h nats.Header) {
			name, _ := ctx.Value(tenantKey{}).(string)
			h.Set("Tenant", name)
		},
		Extract: func(ctx context.Context, h nats.Header) context.Context {
			return context.WithValue(ctx, tenantKey{}, h.Get("Tenant"))
		},
	}
	c := clustertest.New(t)
	done := make(chan struct{})
	n := c.Join(catgaotel.Trace(cfg), func(n *cluster.Node) {
		cluster.Handle(n, func(ctx context.Context, _ *cluster.Msg[ship]) error {
			tenant, handled = ctx.Value(tenantKey{}), trace.SpanContextFromContext(ctx).TraceID()
			close(done)
			return nil
		})
	})
	if err := n.Send(t.Context(), cluster.Any(), ship{1}); err != nil {
		t.Fatal(err)
	}
	<-done
	if tenant != "acme" || completed != 1 {
		t.Errorf("the handler got the tenant %v and Sending completed %d times, want acme and 1", tenant, completed)
	}
	if !sent.IsValid() || handled != sent {
		t.Errorf("sent in trace %v, handled in %v", sent, handled)
	}
}
