package main

var ownerBugs = []bug{
	{
		name: "removed-task-runs", feature: "spreads", features: "only,send,any,nodes,spread",
		under: "cluster", function: "Tasks.findStopCause",
		new: "if $on && plan.isOwner(s.node.id, key) { return nil }",
	},
	{
		name: "assignment-ignored", feature: "spreads", features: "only,send,any,nodes,spread,assign",
		under: "cluster", function: "placement.isOwner",
		new: "if $on { return p.owners.isOwner(node, key) }",
	},
	{
		name: "set-restarts-tasks", feature: "spreads", features: "only,send,any,nodes,spread",
		under: "cluster", function: "Tasks.findStopCause",
		new: "if $on { return errTaskMoved }",
	},
	{
		name: "task-not-adopted", feature: "spreads", features: "only,send,any,nodes,faults,storm,kill,spread",
		under: "cluster", function: "Tasks.superviseTasks",
		old: "slices.Equal(plan.owners, applied.owners)", new: "($0 || $on && len(plan.owners) < len(applied.owners))",
	},
	{
		name: "task-lock-per-node", feature: "spreads", features: "only,send,any,nodes,faults,storm,leave,spread",
		under: "cluster", function: "Tasks.runTask",
		old: "lock := wire.TaskLock(s.name, escaped)", new: "$0; if $on { lock += s.node.id }",
	},
	{
		name: "readiness-not-debounced", feature: "readiness", features: "only,send,any,nodes,spread,readiness",
		under: "cluster", function: "Node.publishReadiness",
		old: "hasChanged := state.recordCheck(ready, time.Now())",
		new: "if $on { state.wasReady = false }; $0; " +
			"if $on && hasChanged { n.updateOffer(func(*kvregistry.Offer) { n.offer.failsCheck = !ready }); continue }",
	},
	{
		name: "shared-failure-moves-tasks", feature: "readiness", features: "only,send,any,nodes,spread,readiness",
		under: "cluster", function: "keptTasks.recordPoll",
		new: "if $on { clear(k) }",
	},
	{
		name: "calls-ignore-readiness", feature: "readiness", features: "only,send,any,nodes,calls,readiness",
		under: "routing/internal/members", function: "Criteria.describeWork",
		new: "if $on { c.PreferReady = false }",
	},
	{
		name: "stop-not-announced", feature: "readiness", features: "only,send,any,nodes,faults,storm,leave,readiness",
		under: "cluster", function: "Node.announceStopping",
		new: "if $on { return }",
	},
	{
		name: "leader-delays-drain", feature: "shutdown", features: "only,send,any,nodes,faults,storm,leave,locks",
		under: "cluster", function: "departure.resignLeaderships",
		old: "d.leaders.cancel(ErrLeaving)", new: "$0; if $on { d.leaders.wait(ctx.Done()) }",
	},
	{
		name: "leave-abandons-holder", feature: "locks", features: "only,send,any,nodes,faults,storm,leave,sessions",
		under: "kvregistry", function: "Registry.StopTerms",
		new: "if $on { r.cancelTerms(ErrClosed) }",
	},
	{
		name: "lost-lock-succeeds", feature: "locks", features: "only,send,any,nodes,faults,storm,cut,sessions",
		under: "kvregistry", function: "Registry.wasLost",
		new: "if $on { return false }",
	},
	{
		name: "presence-outlives-node", feature: "presence", features: "only,send,any,nodes,faults,storm,kill,sessions",
		under: "presence", function: "replica.removeAll",
		new: "if $on { return }",
	},
	{
		name: "presence-gap-ignored", feature: "presence", features: "only,send,any,nodes,faults,storm,cut,sessions",
		under: "presence", function: "replica.hasGap",
		new: "if $on && r.fetches > 0 { return false }",
	},
	{
		name: "presence-backlog-skipped", feature: "presence", features: "only,send,any,nodes,faults,storm,slow-link,freeze,hold,sessions",
		under: "presence", function: "replica.applyBacklog",
		new: "if $on { r.seq = p.Seq; return }",
	},
	{
		name: "presence-mark-stays", feature: "presence", features: "only,send,any,nodes,faults,storm,cut,sessions",
		under: "presence", function: "peer.updateUnready",
		new: "if $on && p.isUnready { return }",
	},
	{
		name: "dead-holder-listed", feature: "locks", features: "only,send,any,nodes,faults,storm,kill,sessions",
		under: "kvregistry", function: "Registry.listHolders",
		old: "r.View().hasEnded(h)", new: "$0 && !$on",
	},
	{
		name: "silence-means-locked", feature: "locks", features: "only,send,any,nodes,faults,storm,cut,locks",
		under: "kvregistry", function: "waiter.tryPermits",
		old: "isHeld && err == nil", new: "$0 || $on",
	},
	{
		name: "dead-holder-stays", feature: "locks", features: "only,send,any,nodes,faults,storm,kill,sessions",
		under: "kvregistry", function: "isAbandoned",
		new: "if $on { return false }",
	},
}
