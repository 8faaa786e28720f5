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
// Inside a job, each attempt of a step or an undo has a span, such as "step charge" or "undo refund". A step whose result
// is stored has none. A wait adds the event catga.suspend to the run that it suspends, and gets a span when it is over,
// such as "wait signal approval". So does every decision of AwaitAny, whose attribute catga.wait.outcome names the signal,
// queue or job that has won. A span's name ends before the first digit; catga.step.name and catga.wait.name are complete.
// A run that calls jobs.Continue has the wait type "continue". Later runs stay in the trace, and have the attribute
// catga.job.continuations.
//
// Metrics follow the semantic conventions for messaging, with the message kind as the destination name. Trace records:
//
//	messaging.client.operation.duration  duration of Send, Call and Gather, in seconds
//	messaging.process.duration           duration of handlers, in seconds
//
// [Measure] reports:
//
//	catga.handlers.active             handlers running on this node
//	catga.jobs.ended                  jobs that ended on this node, by outcome: see [cluster.JobStats]
//	catga.jobs.step_failures          failed attempts on this node, by type: step or undo
//	catga.jobs.missed_signals         jobs that ended on this node with a signal that they never received
//	catga.members                     nodes by state: up, leaving or lost
//	catga.queue.waiting               durable messages waiting for a handler
//	catga.queue.oldest                age of the oldest waiting message, in seconds
//	catga.queue.retrying              failed messages waiting for a retry
//	catga.queue.failing               how long a kind or one of its messages has kept failing, by scope
//	catga.queue.handlers              nodes that handle the kind
//	catga.dead_letters                dead letters
//	catga.queue.held                  1 for the limit that holds the kind back, by the attribute limit
//	catga.queue.unlimited_handlers    nodes that handle a limited kind without its limits
//	catga.queue.paused                duration of a persistent pause, in seconds
//	catga.queue.paused_handlers       nodes that have paused the kind for themselves
//	catga.queue.unconfirmed_handlers  nodes that have not confirmed a persistent pause
//	catga.mailbox.waiting             unstarted messages in the mailbox of a node
//	catga.mailbox.oldest              age of the oldest of them, in seconds
//	catga.spread.keys                 keys in the longest list of a spread
//	catga.spread.running              tasks of a spread that run on a node
//	catga.spread.failing              tasks that keep failing
//	catga.spread.blocked              tasks that keep waiting for their lock
//	catga.spread.lists_differ         1 if the nodes keep listing different keys
//	catga.lanes.active                lanes with waiting or running messages
//	catga.lanes.largest_backlog       waiting messages in the largest lane
//	catga.lanes.paused_backlog        waiting messages in paused lanes
//	catga.lanes.full                  how many of the 10 largest lanes reject sends
//	catga.queue.largest_key           unfinished messages of the longest key
//	catga.group.lag                   events that a subscription has not handled
//	catga.group.oldest                age of the oldest of them, in seconds
//	catga.group.retention_used        share of the retention that it has used up, from 0 to 1
//	catga.group.lost_events           events that retention removed before they were handled
//	catga.group.readable              0 if the figures of a subscription cannot be read
//	catga.stream.size                 bytes in a stream that rejects writes when it is full
//	catga.stream.limit                the size at which it is full
//	catga.stream.unavailable          1 for a stream that is missing or has no quorum
//	catga.storage.full                1 if the NATS account or server is full
//	catga.jobs.retention              effective retention of finished jobs, in seconds
//	catga.jobs.incident               how long the jobs of a kind have had a problem: see [cluster.JobIncident]
//
// All of these except the first four describe the whole cluster, so only its oldest member and observers report them.
package catgaotel
