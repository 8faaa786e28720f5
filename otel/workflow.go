package catgaotel

import (
	"context"
	"strings"
	"time"
	"unicode"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	jobtrace "github.com/catga/catga-go/internal/trace"
)

// workflow records the steps and waits of one run of a job.
type workflow struct {
	tracer trace.Tracer
	sender trace.SpanContext // the parent of run; invalid if the message has no trace
	run    trace.Span
}

func (w workflow) StartStep(ctx context.Context, s jobtrace.Step) (context.Context, func(error)) {
	ctx, span := w.tracer.Start(ctx, nameSpan(s.Type, s.Name), trace.WithAttributes(
		attribute.String("catga.step.type", s.Type),
		attribute.String("catga.step.name", strings.ToValidUTF8(s.Name, "\uFFFD")),
		attribute.Int("catga.attempt", s.Attempt),
	))
	return ctx, func(err error) {
		recordFailure(span, ignoreHandover(ctx, err))
		span.End()
	}
}

func (w workflow) Suspend(wait jobtrace.Wait, until time.Time) {
	deadline := attribute.String("catga.wait.until", until.UTC().Format(time.RFC3339))
	w.run.AddEvent("catga.suspend", trace.WithAttributes(append(waitAttributes(wait), deadline)...))
}

func (w workflow) SetContinuations(count int) {
	w.run.SetAttributes(attribute.Int("catga.job.continuations", count))
}

// EndWait records a wait once it is over, because the process in which it began may be gone. A wait that has suspended
// the job lies between two runs, so it is their sibling.
func (w workflow) EndWait(wait jobtrace.Wait, waited time.Duration, outcome string) {
	parent := w.run.SpanContext()
	if waited > 0 && w.sender.IsValid() {
		parent = w.sender
	}
	attrs := waitAttributes(wait)
	if outcome != "" {
		attrs = append(attrs, attribute.String("catga.wait.outcome", outcome))
	}
	end := time.Now()
	_, span := w.tracer.Start(trace.ContextWithSpanContext(context.Background(), parent), nameSpan("wait "+wait.Type, wait.Name),
		trace.WithTimestamp(end.Add(-waited)), trace.WithAttributes(attrs...))
	span.End(trace.WithTimestamp(end))
}

func waitAttributes(w jobtrace.Wait) []attribute.KeyValue {
	return []attribute.KeyValue{attribute.String("catga.wait.type", w.Type), attribute.String("catga.wait.name", w.Name)}
}

// nameSpan cuts a name before its first digit. In a loop, names contain an ID or the number of the iteration, whereas
// tracing backends group spans by name.
func nameSpan(operation, name string) string {
	if at := strings.IndexFunc(name, unicode.IsDigit); at >= 0 {
		name = strings.TrimRightFunc(name[:at], func(r rune) bool { return !unicode.IsLetter(r) })
	}
	return strings.TrimSpace(operation + " " + strings.ToValidUTF8(name, "\uFFFD"))
}
