// Package catgaotel instruments a Catga node with OpenTelemetry traces and metrics. It depends only on the
// OpenTelemetry API; the program chooses the SDK and the exporters.
//
//	cfg := catgaotel.Trace(cluster.Config{Cluster: "shop"})
//	node, err := cluster.New(nc, cfg)
//	stop, err := catgaotel.Measure(node)
//
// [Trace] starts a span for each Send, Call and Gather, and for each handler attempt. The trace context propagates
// across nodes, retries and delays, so all spans belong to the trace of the original sender. This needs a global
// propagator, which you set with otel.SetTextMapPropagator, because the default one does nothing.
//
// Inside a job, each attempt of a step or an undo has a span, such as "step charge" or "undo refund". A step whose result
// is stored has none. A wait adds the event catga.suspend to the run that it suspends, and gets a span when it is over,
// such as "wait signal approval". Every AwaitAny gets such a span, whose attribute catga.wait.outcome names the signal,
// queue or job that has won. The name of a step or a wait is cut before its first digit, so that the iterations of a
// loop share a span name. The attributes catga.step.name and catga.wait.name hold the full name. A run that calls
// jobs.Continue has the wait type "continue". Later runs stay in the trace, and have the attribute
// catga.job.continuations.
//
// Metrics follow the semantic conventions for messaging, with the message kind as the destination name. Trace records:
//
//	messaging.client.operation.duration  duration of Send, Call and Gather, in seconds
//	messaging.process.duration           duration of handlers, in seconds
//
// [Measure] reports the running handlers and the outcomes of jobs on each node. The oldest member and observers also
// report the whole cluster: its members, backlogs, failures, dead letters, consumer groups, spreads, streams, servers and
// backups. All of these names begin with "catga.", and https://github.com/catga/catga-go/blob/main/docs/reference/metrics.md
// lists them.
package catgaotel
