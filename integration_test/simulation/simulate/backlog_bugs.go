package main

// backlogBugs show only while a backlog of short handlers drains.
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
		name: "batch-omits-message", feature: "jobs", features: "only,start,any,backlog",
		under: "routing/internal/msgstore", function: "Store.SendGroup",
		new: "if $on && len(ms) > 1 { ms = ms[:len(ms)-1] }",
	},
}
