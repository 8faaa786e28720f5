package catgaotel_test

import (
	"context"
	"net/http"
	"slices"
	"testing"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/jobs"
	catgaotel "github.com/catga/catga-go/otel"
)

// The message of a rejected job is acknowledged, but its span shows the failure.
func TestSpanOfARejectedJob(t *testing.T) {
	spans := tracetest.NewInMemoryExporter()
	otel.SetTracerProvider(trace.NewTracerProvider(trace.WithSyncer(spans)))
	c := clustertest.New(t)
	n := c.Join(catgaotel.Trace(cluster.Config{Node: "orders"}), func(n *cluster.Node) {
		jobs.Handle(n, func(context.Context, *cluster.Msg[order]) (int, error) {
			return 0, &cluster.HandlerError{Code: http.StatusConflict, Message: "already paid"}
		})
	})
	if err := jobs.Start(t.Context(), n, "17", cluster.Any(), order{17}); err != nil {
		t.Fatal(err)
	}
	c.Settle()
	var got []trace.Status
	for _, s := range spans.GetSpans() {
		if s.Name == "process order.place" {
			got = append(got, s.Status)
		}
	}
	if want := []trace.Status{{Code: codes.Error, Description: "already paid"}}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}
