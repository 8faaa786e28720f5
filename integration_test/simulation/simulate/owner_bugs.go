package main

var ownerBugs = []bug{
	{
		name: "removed-task-runs", feature: "spreads", features: "only,send,any,nodes,spread",
		under: "cluster", function: "Tasks.findStopCause",
		new: "if $on && s.ownsKey(v, key) { return nil }",
	},
	{
		name: "set-restarts-tasks", feature: "spreads", features: "only,send,any,nodes,spread",
		under: "cluster", function: "Tasks.findStopCause",
		new: "if $on { return errTaskMoved }",
	},
	{
		name: "task-not-adopted", feature: "spreads", features: "only,send,any,nodes,faults,storm,kill,spread",
		under: "cluster", function: "haveSameOwners",
		new: "if $on && len(a.Members) < len(b.Members) { return true }",
	},
	{
		name: "task-lock-per-node", feature: "spreads", features: "only,send,any,nodes,faults,storm,leave,spread",
		under: "cluster", function: "Tasks.runTask",
		old: "lock := wire.TaskLock(s.name, escaped)", new: "$0; if $on { lock += s.node.id }",
	},
	{
		name: "readiness-not-debounced", feature: "readiness", features: "only,send,any,nodes,spread,readiness",
		under: "cluster", function: "readiness.recordCheck",
		new: "if $on { r.wasReady = false }",
	},
	{
		name: "calls-ignore-readiness", feature: "readiness", features: "only,send,any,nodes,calls,readiness",
		under: "routing/internal/members", function: "Criteria.rankAvailability",
		new: "if $on { c.PreferReady = false }",
	},
	{
		name: "stop-not-announced", feature: "readiness", features: "only,send,any,nodes,faults,storm,leave,readiness",
		under: "cluster", function: "Node.announceStopping",
		new: "if $on { return }",
	},
	{
		name: "leave-abandons-holder", feature: "locks", features: "only,send,any,nodes,faults,storm,leave,sessions",
		under: "kvregistry", function: "Registry.stopTerms",
		new: "if $on { r.cancelTerms(ErrClosed) }",
	},
	{
		name: "lost-lock-succeeds", feature: "locks", features: "only,send,any,nodes,faults,storm,cut,sessions",
		under: "kvregistry", function: "Registry.wasLost",
		new: "if $on { return false }",
	},
	{
		name: "dead-holder-stays", feature: "locks", features: "only,send,any,nodes,faults,storm,kill,sessions",
		under: "kvregistry", function: "isAbandoned",
		new: "if $on { return false }",
	},
}
