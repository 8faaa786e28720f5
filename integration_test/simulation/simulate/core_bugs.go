package main

var coreBugs = []bug{
	{
		name: "retire-takes-live-node", feature: "membership", program: "retired-mail-stays",
		under: "kvregistry", function: "checkRetirable",
		new: "if $on { return nil }",
	},
	{
		name: "retire-keeps-mail", feature: "membership", program: "retired-mail-stays",
		under: "kvregistry", function: "Registry.storeRetirement",
		new: `if $on { mail = "keep" }`,
	},
	{
		name: "retire-drops-broadcast", feature: "membership", program: "retired-node-returns",
		under: "routing/internal/queue", function: "peerConsumer.holdsMessages",
		new: "if $on { return false, nil }",
	},
	{
		name: "broadcast-retry-moves", feature: "membership", program: "broadcast-retry-rerouted",
		under: "routing/internal/queue", function: "Queue.applyMailPolicy",
		old: `m.Header.Get(wire.HeaderBroadcast) != ""`, new: "!$on && $0",
	},
	{
		name: "view-misses-update", feature: "membership", features: "only,send,any,nodes,membership",
		under: "kvregistry", function: "loop.publishView",
		new: `if $on && l.cfg.Node == "n0" && len(l.View().Members) > 1 { return }`,
	},
	{
		name: "id-taken-unasked", feature: "membership", features: "only,send,any,membership",
		under: "kvregistry", function: "Keeper.succeed",
		old: "if !hasExited", new: "$0 && !$on",
	},
	{
		name: "outage-kills-peers", feature: "membership", features: "only,send,any,nodes,faults,storm,disk,restart",
		under: "kvregistry", function: "Detector.Tick",
		new: "if $on && now.Before(d.reconnectsUntil) && len(d.targets) > 0 { return d.targets[0].newAction(DeclareDead) }",
	},
	{
		name: "dead-stays-dead", feature: "membership", features: "only,send,any,nodes,faults,storm,cut",
		under: "kvregistry", function: "chooseAction",
		new: "if $on && own.Incarnation > 0 && found.Token == own.Token && found.Ended() { return actionNone }",
	},
	{
		name: "selector-ignored", feature: "targets", features: "only,send,any,nodes,selector",
		under: "internal/policy/selector", function: "Selector.Matches",
		new: "if $on { return true }",
	},
	{
		name: "gather-skips-node", feature: "targets", features: "only,send,any,nodes,calls",
		under: "routing/internal/request", function: "Caller.Gather",
		new: "if $on && len(nodes) > 1 { nodes = nodes[1:] }",
	},
	{
		name: "lost-call-not-delivered", feature: "calls", features: "only,send,any,nodes,faults,storm,kill,calls",
		under: "routing/internal/request", function: "nextStep",
		new: "if $on && e == eventOverdue && node == members.Lost { return stepNotDelivered }",
	},
	{
		name: "every-call-idempotent", feature: "calls", features: "only,send,any,nodes,faults,storm,kill,calls",
		under: "routing/internal/request", function: "isRetryable",
		new: "if $on { idempotent = true }",
	},
	{
		name: "leave-drops-calls", feature: "shutdown", features: "only,send,any,nodes,faults,storm,leave,calls",
		under: "cluster", function: "departure.run",
		old: "d.awaited.Store(steps[0].awaited)", new: "$0; if $on { steps = slices.Delete(steps, 4, 7) }",
	},
	{
		name: "flush-gives-up", feature: "shutdown", program: "stall-during-leave",
		under: "routing/internal/dispatch", function: "Flush.Run",
		old: "err := f.checkOnce(ctx)", new: "$0; if $on && errors.Is(err, context.DeadlineExceeded) { return nil }",
	},
	{
		name: "leave-skips-drain", feature: "shutdown", features: "only,send,any,nodes,faults,storm,leave,work",
		under: "cluster", function: "departure.run",
		old: "d.awaited.Store(steps[0].awaited)", new: "$0; if $on { steps = slices.Delete(steps, 4, 7) }",
	},
	{
		name: "term-outlives-trust", feature: "locks", features: "only,send,any,nodes,faults,storm,cut,locks",
		under: "kvregistry", function: "Registry.runTerm",
		new: `if $on && t.key == "leader.0" { t.trusted = t.ctx }`,
	},
	{
		name: "verdict-skips-lease", feature: "locks", features: "only,send,any,nodes,faults,storm,cut,locks",
		under: "kvregistry", function: "Suspicion.HasLasted",
		new: "if $on { period = min(period, time.Second) }",
	},
	{
		name: "lease-too-short", feature: "locks", features: "only,send,any,faults,storm,cut,locks",
		under: "kvregistry", function: "Deadline",
		new: "if $on { lease = 3 * time.Second }",
	},
	{
		name: "fence-wraps", feature: "locks", features: "only,send,any,locks",
		under: "kvregistry", function: "Term.Fence",
		new: `if $on && strings.HasPrefix(t.key, "lock") { return t.fence % 8 }`,
	},
	{
		name: "lock-not-released", feature: "locks", features: "only,send,any,nodes,locks",
		under: "kvregistry", function: "Registry.releaseLock",
		new: `if $on && len(t.key) > 4 && t.key[:4] == "lock" { r.locks.endAttempt(t.key, nil); return }`,
	},
	{
		name: "conflict-ignored", feature: "state", features: "only,send,any,nodes,latency,state",
		under: "state", function: "bucket.explainWriteError",
		new: "if $on && natsio.IsRevisionConflict(err) { return nil }",
	},
	{
		name: "writer-forgotten", feature: "state", features: "only,send,key,fail,state",
		under: "state", function: "lastWriter",
		new: "if $on { return w }",
	},
	{
		name: "follower-ignores-gap", feature: "topics", features: "only,send,any,nodes,faults,storm,cut,topics",
		under: "internal/pubsub/topics", function: "topic.handleRepublished",
		old: "m.Before > f.last", new: "m.Before > f.last && !$on",
	},
	{
		name: "read-stops-early", feature: "topics", features: "only,send,any,topics",
		under: "internal/pubsub/topics", function: "Topics.runFollower",
		old: "m.Seq > end", new: "$0 || $on && m.Seq == end",
	},
}
