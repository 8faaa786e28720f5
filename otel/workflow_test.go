package catgaotel_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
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

func TestSpansCountContinuations(t *testing.T) {
	natstest.Scenario(t)
	spans := tracetest.NewInMemoryExporter()
	otel.SetTracerProvider(trace.NewTracerProvider(trace.WithSyncer(spans)))
	c := clustertest.New(t)
	n := c.Join(catgaotel.Trace(cluster.Config{Node: "orders"}), func(n *cluster.Node) {
		jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[order]) (bool, error) {
			if m.Body == (order{17}) {
				return false, jobs.Continue(ctx, order{18})
			}
			return true, nil
		})
	})
	if err := jobs.Start(t.Context(), n, "17", cluster.Any(), order{17}); err != nil {
		t.Fatal(err)
	}
	c.Settle()
	var continues, hasContinued bool
	for _, s := range spans.GetSpans() {
		hasContinued = hasContinued || slices.Contains(s.Attributes, attribute.Int("catga.job.continuations", 1))
		for _, e := range s.Events {
			continues = continues || slices.Contains(e.Attributes, attribute.String("catga.wait.type", "continue"))
		}
	}
	if !continues || !hasContinued {
		t.Errorf("a run ends with a continuation: %t; the next one counts it: %t", continues, hasContinued)
	}
}

// checkOut has a step, an undo and a wait of every type, and fails at its end.
func checkOut(n *cluster.Node) func(context.Context, *cluster.Msg[order]) (bool, error) {
	tries := 0
	charge := func(context.Context) (bool, error) {
		if tries++; tries == 1 {
			return false, errors.New("declined")
		}
		return true, nil
	}
	startChild := func(ctx context.Context) (bool, error) {
		return true, jobs.Start(ctx, n, "parcel", cluster.Any(), ship{}, cluster.After(time.Hour))
	}
	return func(ctx context.Context, _ *cluster.Msg[order]) (bool, error) {
		if _, err := jobs.TryStep(ctx, "charge", cluster.RetryPolicy{Min: time.Hour, Max: time.Hour}, charge); err != nil {
			return false, err
		}
		jobs.Undo(ctx, "refund", func(context.Context) error { return nil })
		if err := jobs.Sleep(ctx, "pause", time.Hour); err != nil {
			return false, err
		}
		if _, err := jobs.AwaitSignal[bool](ctx, "paid", time.Hour); !errors.Is(err, jobs.ErrTimeout) {
			return false, err
		}
		if _, err := jobs.Step(ctx, "ship", startChild); err != nil {
			return false, err
		}
		if err := jobs.AwaitJobs(ctx, "parcel"); err != nil {
			return false, err
		}
		for i := range 2 {
			if _, err := jobs.AwaitAny(ctx, fmt.Sprint("item-", i), 24*time.Hour, jobs.OnPush("items", nil)); err != nil {
				return false, err
			}
		}
		return false, cluster.Permanent(errors.New("out of stock"))
	}
}

func TestSpansOfStepsWaitsAndUndos(t *testing.T) {
	spans := tracetest.NewInMemoryExporter()
	otel.SetTracerProvider(trace.NewTracerProvider(trace.WithSyncer(spans)))
	otel.SetTextMapPropagator(propagation.TraceContext{})
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		n := c.Join(catgaotel.Trace(cluster.Config{Node: "orders"}), func(n *cluster.Node) {
			jobs.Handle(n, checkOut(n))
			jobs.Handle(n, func(context.Context, *cluster.Msg[ship]) (bool, error) { return true, nil })
		})
		if err := jobs.Start(t.Context(), n, "17", cluster.Any(), order{17}); err != nil {
			t.Fatal(err)
		}
		c.Advance(5 * time.Hour)
		for i := range 2 {
			if err := jobs.Push(t.Context(), n, "17", "items", i); err != nil {
				t.Fatal(err)
			}
		}
		c.Advance(time.Minute)
	})
	all := spans.GetSpans()
	names := map[string]string{}
	for _, s := range all {
		names[s.SpanContext.SpanID().String()] = s.Name
	}
	var got, suspensions []string
	for _, s := range all {
		if s.SpanContext.TraceID() != all[0].SpanContext.TraceID() {
			t.Errorf("%s is in another trace", s.Name)
		}
		for _, e := range s.Events {
			suspensions = append(suspensions, e.Name+" "+findAttribute(e.Attributes, "catga.wait.type"))
		}
		line := fmt.Sprintf("%s in %s", s.Name, names[s.Parent.SpanID().String()])
		switch {
		case findAttribute(s.Attributes, "catga.step.name") != "":
			got = append(got, fmt.Sprintf("%s, attempt %s %q", line, findAttribute(s.Attributes, "catga.attempt"), s.Status.Description))
		case findAttribute(s.Attributes, "catga.wait.name") == "item-1": // It suspends the job only if the second push is late.
			got = append(got, s.Name+": "+findAttribute(s.Attributes, "catga.wait.outcome"))
		case findAttribute(s.Attributes, "catga.wait.type") != "":
			took := s.EndTime.Sub(s.StartTime).Round(time.Hour)
			got = append(got, fmt.Sprintf("%s, %v %q", line, took, findAttribute(s.Attributes, "catga.wait.outcome")))
		case s.Name == "send order.ship":
			got = append(got, line)
		}
	}
	want := []string{
		`step charge in process order.place, attempt 1 "declined"`,
		`wait retry charge in send order.place, 1h0m0s ""`,
		`step charge in process order.place, attempt 2 ""`,
		`wait sleep pause in send order.place, 1h0m0s ""`,
		`wait signal paid in send order.place, 1h0m0s "timeout"`,
		`send order.ship in step ship`,
		`step ship in process order.place, attempt 1 ""`,
		`wait job in send order.place, 1h0m0s ""`,
		`wait any item in send order.place, 1h0m0s "push items"`,
		`wait any item: push items`,
		`undo refund in process order.place, attempt 1 ""`,
	}
	if !slices.Equal(got, want) {
		t.Errorf("got the spans\n%q\nwant\n%q", got, want)
	}
	want = []string{"catga.suspend retry", "catga.suspend sleep", "catga.suspend signal", "catga.suspend job", "catga.suspend any"}
	if suspensions = slices.Compact(suspensions); !slices.Equal(suspensions, want) {
		t.Errorf("got the events %q, want %q", suspensions, want)
	}
}

func findAttribute(all []attribute.KeyValue, key attribute.Key) string {
	for _, a := range all {
		if a.Key == key {
			return fmt.Sprint(a.Value.AsInterface())
		}
	}
	return ""
}
