package catgaotel_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/jobs"
	catgaotel "github.com/catga/catga-go/otel"
)

// A node that stays can only have got ErrLeaving from another one.
func TestErrLeavingFailsASpanUnlessItsOwnNodeLeaves(t *testing.T) {
	for isLeaving, want := range map[bool]codes.Code{true: codes.Unset, false: codes.Error} {
		spans := tracetest.NewInMemoryExporter()
		otel.SetTracerProvider(trace.NewTracerProvider(trace.WithSyncer(spans)))

		clustertest.FakeTime(t, func(t *testing.T) {
			n := clustertest.New(t).Join(catgaotel.Trace(cluster.Config{Node: "orders"}), func(n *cluster.Node) {
				work := func(context.Context) error {
					if isLeaving {
						<-n.Leaving()
					}
					return cluster.ErrLeaving
				}
				cluster.Handle(n, func(ctx context.Context, _ *cluster.Msg[ship]) error { return work(ctx) })
				jobs.Handle(n, func(ctx context.Context, _ *cluster.Msg[order]) (bool, error) {
					return false, jobs.Do(ctx, "pack", work)
				})
			})

			ctx := t.Context()
			err := errors.Join(n.Send(ctx, cluster.Any(), ship{1}), jobs.Start(ctx, n, "17", cluster.Any(), order{17}))
			time.Sleep(500 * time.Millisecond) // The handlers start.
			if err := errors.Join(err, n.Leave(ctx)); err != nil {
				t.Fatal(err)
			}
		})

		got := map[string]codes.Code{}
		for _, s := range spans.GetSpans() {
			got[s.Name] = s.Status.Code
		}
		for _, name := range []string{"process order.ship", "process order.place", "step pack"} {
			if code, ok := got[name]; !ok || code != want {
				t.Errorf("leaving is %v: span %q has the status %v (recorded: %v), want %v", isLeaving, name, code, ok, want)
			}
		}
	}
}
