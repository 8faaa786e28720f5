package jobs

import (
	"context"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/propagation"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/catga/catga-go/cluster"
	catgaotel "github.com/catga/catga-go/otel"
)

// openTracedJobs opens package jobs with the OpenTelemetry SDK. It records every span and duration, and discards them
// instead of exporting them. The providers are global, and last as long as the process of the side.
func openTracedJobs(ctx context.Context, at endpoint) (queue, error) {
	otel.SetTracerProvider(sdktrace.NewTracerProvider(sdktrace.WithBatcher(tracetest.NewNoopExporter())))
	otel.SetMeterProvider(sdkmetric.NewMeterProvider(sdkmetric.WithReader(sdkmetric.NewManualReader())))
	otel.SetTextMapPropagator(propagation.TraceContext{})
	q, err := connectCatga(ctx, at.URL, catgaotel.Trace(cluster.Config{}))
	return &jobQueue{messageQueue: q}, err
}
