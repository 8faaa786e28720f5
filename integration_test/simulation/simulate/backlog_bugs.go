package main

// backlogBugs show only while a backlog waits, or drains through short handlers.
var backlogBugs = []bug{
	{
		name: "surplus-kept", feature: "work queues", features: "only,start,any,nodes,backlog",
		under: "routing/internal/queue", function: "puller.returnStalled",
		new: "if $on { return }",
	},
	{
		name: "unstored-outcome-acked", feature: "jobs", features: "only,start,any,nodes,backlog",
		under: "jobs", function: "run.storeInBacklog",
		old: "if !stored {", new: "if !stored && !$on {",
	},
	{
		name: "kinds-share-mailbox", feature: "work queues", features: "only,send,any,paused-mail",
		under: "routing/internal/queue", function: "puller.lineOf",
		new: "if $on { return nil }",
	},
	{
		name: "suspect-in-overflow", feature: "work queues", program: "paused-through-restarts",
		under: "routing/internal/queue", function: "kindLine.mustDivert",
		old: "!delivery.IsSuspect(e.StoredCrashes())", new: "$on || $0",
	},
	{
		name: "batch-omits-message", feature: "jobs", features: "only,start,any,backlog",
		under: "routing/internal/msgstore", function: "Store.SendGroup",
		new: "if $on && len(ms) > 1 { ms = ms[:len(ms)-1] }",
	},
}
