// Package trace propagates trace context in message headers: from the sender to the handler, and on to the messages
// that the handler sends. Through [Workflow], package jobs also reports steps and waits to module otel.
package trace

import (
	"context"
	"maps"
	"net/textproto"
	"strings"

	"github.com/nats-io/nats.go"
)

// traceHeaders are the headers of W3C Trace Context and Baggage.
var traceHeaders = [...]string{"traceparent", "tracestate", "baggage"}

type traceKey struct{}

// Carrier propagates trace context. The zero value passes the W3C Trace Context and Baggage headers through handlers.
type Carrier struct {
	Inject  func(context.Context, nats.Header)                 // Writes a context's trace to a header.
	Extract func(context.Context, nats.Header) context.Context // Returns a context that carries a header's trace.
}

// Headers returns the trace headers for an outgoing message, or nil if ctx has no trace.
func (c Carrier) Headers(ctx context.Context) nats.Header {
	trace, _ := ctx.Value(traceKey{}).(nats.Header)
	if trace == nil && c.Inject == nil {
		return nil
	}
	add, own := nats.Header{}, nats.Header{}
	maps.Copy(add, trace)
	if c.Inject != nil {
		c.Inject(ctx, own)
		normalizeTraceHeaders(own)
	}
	maps.Copy(add, own)
	return add
}

// normalizeTraceHeaders renames the trace headers in h to their lowercase names, and returns them.
func normalizeTraceHeaders(h nats.Header) (trace nats.Header) {
	for name, values := range h {
		for _, known := range traceHeaders {
			if !strings.EqualFold(name, known) {
				continue
			}
			if trace == nil {
				trace = nats.Header{}
			}
			trace[known] = values
			if name != known {
				delete(h, name)
				h[known] = values
			}
		}
	}
	return trace
}

// Context returns the context for a handler. Extract also sees each header under its canonical MIME name, because
// OpenTelemetry's HeaderCarrier looks only there.
func (c Carrier) Context(ctx context.Context, h nats.Header) context.Context {
	if len(h) == 0 {
		return ctx
	}
	if trace := normalizeTraceHeaders(h); trace != nil {
		ctx = context.WithValue(ctx, traceKey{}, trace)
	}
	if c.Extract != nil {
		both := maps.Clone(h)
		for name, values := range h {
			both[textproto.CanonicalMIMEHeaderKey(name)] = values
		}
		ctx = c.Extract(ctx, both)
	}
	return ctx
}
