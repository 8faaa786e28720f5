// Package catgaotel instruments a Catga node with OpenTelemetry traces and metrics. It depends only on the
// OpenTelemetry API; the program chooses the SDK and the exporters.
//
//	cfg := catgaotel.Trace(cluster.Config{Cluster: "shop"})
//	node, err := cluster.New(nc, cfg)
//	stop, err := catgaotel.Measure(node)
//
// [Trace] starts a span for each Send, Call and Gather, and for each handler attempt. The trace context propagates
// across nodes, retries and delays, so all spans belong to the trace of the original sender.
//
// Metrics follow the semantic conventions for messaging, with the message kind as the destination name. Trace records:
//
//	messaging.client.operation.duration  duration of Send, Call and Gather, in seconds
//	messaging.process.duration           duration of handlers, in seconds
//
// [Measure] reports:
//
//	catga.handlers.active  handlers running on this node
//	catga.members          nodes by state: up, leaving or lost
//	catga.queue.waiting    durable messages waiting for a handler
//	catga.queue.oldest     age of the oldest waiting message, in seconds
//	catga.queue.retrying   failed messages waiting for a retry
//	catga.queue.handlers   nodes that handle the kind
//	catga.dead_letters     dead letters
//
// All of these except catga.handlers.active describe the whole cluster, so only its oldest member and observers report
// them.
package catgaotel
