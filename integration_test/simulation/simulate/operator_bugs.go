package main

var testKitBugs = []bug{
	{
		name: "advance-ignores-timers", feature: "test kit", features: "only,advance,start,any,sleep",
		under: "clustertest", function: "Cluster.readDelayed",
		old: "names.Subject(family, \">\")", new: `$0; if $on && family == wire.Timer { return nil }`,
	},
	{
		name: "advance-doubles", feature: "test kit", features: "only,advance,send,any,after",
		under: "clustertest", function: "Cluster.Advance",
		new: "if $on { d *= 2 }",
	},
}

var operatorBugs = []bug{
	{
		name: "pause-reaches-all-groups", feature: "groups", program: "paused-group",
		under: "routing", function: "Router.SetClusterPause",
		new: `if $on { kind = "ev.a" }`,
	},
	{
		name: "timeout-is-not-found", feature: "inspection", features: "only,start,any,get,latency,deadline",
		under: "jobs", function: "store.findJob",
		old: "err == nil && !j.IsJob()", new: "(err == nil || $on) && !j.IsJob()",
	},
	{
		name: "rewind-skips-one", feature: "groups", features: "only,publish,rewind",
		under: "internal/pubsub/groupstate", function: "Position.Rewind",
		new: "if $on { seq++ }",
	},
	{
		name: "rewind-keeps-replays", feature: "groups", features: "only,publish,rewind,permanent,replay",
		under: "internal/pubsub/groupstate", function: "Position.Repeat",
		new: "if $on { p.Rewind(seq); return }",
	},
	{
		name: "rewind-loses-keys", feature: "groups", features: "only,publish,rewind,work",
		under: "routing/internal/groups", function: "queues.add",
		new: `if $on && len(s.start.Passes) > 0 && m.Seq <= s.start.Passes[len(s.start.Passes)-1].Done { keyHash = "" }`,
	},
	{
		name: "gaps-ignored", feature: "groups", features: "only,publish,work,queued-events,drop",
		under: "internal/pubsub/groupstate", function: "Position.IsDropped",
		new: "if $on { return false }",
	},
	{
		name: "drop-takes-neighbors", feature: "groups", features: "only,publish,work,queued-events,drop",
		under: "internal/pubsub/groupstate", function: "Position.Drop",
		new: "if $on { gaps[0].From = 1 }",
	},
	{
		name: "event-backoff-stays", feature: "groups", features: "only,publish,retry-after,queued-events,run-now",
		under: "internal/pubsub/groupstate", function: "Store.EndBackoff",
		new: "if $on { return true, nil }",
	},
	{
		name: "withdrawn-without-letter", feature: "inspection", features: "only,send,any,after,dead-letter",
		under: "internal/inspect/queued", function: "Inspector.DeadLetter",
		new: "if $on { return in.Drop(ctx, ref) }",
	},
	{
		name: "skip-does-nothing", feature: "groups", features: "only,publish,skip,work",
		under: "internal/pubsub/groupstate", function: "Position.Skip",
		new: "if $on { return }",
	},
	{
		name: "skip-not-fenced", feature: "groups", features: "only,publish,hot-key,latency",
		under: "routing/internal/groups", function: "Groups.FenceOff",
		new: "if $on { return nil }",
	},
	{
		name: "copy-outlives-drop", feature: "keys", features: "only,send,key,hot-key",
		under: "routing/internal/keys", function: "batchReader.hasCopy",
		new: "if $on { r.drops = r.worker.drops.Load() }",
	},
	{
		name: "dead-letter-not-stored", feature: "dead letters", features: "only,send,any,permanent",
		under: "routing", function: "Store.PutDeadLetter",
		new: "if $on { return nil }",
	},
	{
		name: "replay-only-drops", feature: "dead letters", features: "only,send,any,permanent,replay",
		under: "internal/inspect/deadletters", function: "Letters.replayBatch",
		new: "if $on { return d.dropBatch(ctx, seqs) }",
	},
	{
		name: "replay-reverses-batch", feature: "dead letters", features: "only,bulk",
		under: "internal/inspect/deadletters", function: "Letters.replayBatch",
		new: "if $on { slices.Reverse(seqs) }",
	},
	{
		name: "bulk-cancel-keeps-messages", feature: "jobs", features: "only,bulk",
		under: "jobs", function: "store.dropInOnePass",
		new: "if $on { return nil }",
	},
	{
		name: "pause-ignored", feature: "pauses", features: "only,send,any,pause",
		under: "routing", function: "Runner.SetClusterPause",
		new: "if $on { paused = false }",
	},
	{
		name: "resume-ignored", feature: "pauses", features: "only,send,any,pause",
		under: "routing", function: "Runner.SetClusterPause",
		new: "if $on && !paused { return false }",
	},
	{
		name: "drop-keeps-message", feature: "inspection", features: "only,send,any,after,drop,abort",
		under: "internal/inspect/queued", function: "scan.drop",
		new: "if $on { return len(ms), nil }",
	},
	{
		name: "drop-keeps-job", feature: "inspection", features: "only,start,any,after,drop,drop-all",
		under: "internal/inspect/queued", function: "scan.cancelJobs",
		new: "if $on { return nil, nil }",
	},
}
