package main

// churnBugs concern the nodes that come and go: their broadcasts, and their consumers at the limit.
var churnBugs = []bug{
	{
		name: "restart-looks-like-gap", feature: "churn", program: "restart-reports-missed",
		under: "routing/internal/queue", function: "consumer.updateSurvivor",
		new: "if $on { c.noteMissed() }",
	},
	{
		name: "checkpoint-not-renewed", feature: "churn", program: "restart-reports-missed",
		under: "routing/internal/queue", function: "checkpointInterval",
		new: "if $on { return time.Hour }",
	},
	{
		name: "gap-not-stored", feature: "churn", program: "failed-join-swallows-notice",
		under: "routing/internal/queue", function: "broadcastCheckpoint.encode",
		new: "if $on { b.gap = 0 }",
	},
	{
		name: "restarting-yields-first", feature: "churn", program: "restarting-node-evicted",
		under: "routing/internal/queue", function: "evictionCandidate.class",
		old: "< restartAllowance",
		new: "$0 && !$on",
	},
	{
		name: "delay-needs-recipient", feature: "churn", program: "delayed-broadcast-refused",
		under: "routing", function: "Router.knowsRecipient",
		new: "if $on { return false }",
	},
	{
		name: "mail-none-ignored", feature: "churn", program: "broadcast-skips-node",
		under: "routing", function: "target.checkMailboxes",
		new: "if $on { return nil }",
	},
	{
		name: "leftovers-ignored", feature: "churn", program: "broadcast-skips-node",
		under: "routing/internal/queue", function: "Queue.findLeftovers",
		new: "if $on { return found, nil }",
	},
	{
		name: "delay-ignores-selector", feature: "churn", program: "delayed-broadcast-refused",
		under: "routing", function: "Router.knowsRecipient",
		new: "if $on { return true }",
	},
}
