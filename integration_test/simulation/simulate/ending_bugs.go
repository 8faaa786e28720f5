package main

// endingBugs concern the end of a job, and jobs that continue or restart.
var endingBugs = []bug{
	{
		name: "canceled-means-stopped", feature: "endings", features: "only,start,any,await-children,cleanup,cancel",
		under: "internal/job/jobrecord", function: "Phase.HasStopped",
		new: "if $on && p == PhaseStopping { return true }",
	},
	{
		name: "undos-ignore-children", feature: "endings", features: "only,start,any,await-children,cleanup,cancel-tree,undo",
		under: "jobs", function: "run.awaitDescendants",
		new: "if $on { return nil }",
	},
	{
		name: "undos-release-key", feature: "endings", features: "only,start,key,reject,undo,work",
		under: "jobs", function: "run.requestUndos",
		new: "if $on { return r.requestTimer(j) }",
	},
	{
		name: "unread-signal-hidden", feature: "endings", features: "only,start,any,sleep,signal",
		under: "internal/job/jobrecord", function: "Record.ListUnreadSignals",
		new: "if $on { return nil }",
	},
	{
		name: "late-signal-accepted", feature: "endings", program: "late-signal",
		under: "internal/job/jobrecord", function: "Record.isLate",
		new: "if $on { return false }",
	},
	{
		name: "success-drops-values", feature: "carts", features: "only,send,any,carts",
		under: "internal/job/jobrecord", function: "Record.FindOwedQueue",
		new: `if $on { return "", false }`,
	},
	{
		name: "push-erases-failed-job", feature: "carts", features: "only,send,any,carts",
		under: "jobs", function: "startingPush.resumeIfFailed",
		new: "if $on { return Delete(ctx, p.node, id) }",
	},
	{
		name: "renewal-forgets-ids", feature: "carts", features: "only,send,any,carts",
		under: "jobs", function: "push.readMarker",
		new: "if $on && j.IsFinal() { p.slot.HasMarker = false }",
	},
	{
		name: "continue-keeps-steps", feature: "carts", features: "only,send,any,carts",
		under: "internal/job/jobrecord", function: "Continue.applyInRun",
		new: "if $on { defer func(c Checkpoints) { r.Checkpoints = c }(r.Checkpoints) }",
	},
}
