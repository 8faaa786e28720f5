package main

var monitoringBugs = []bug{
	{
		name: "shortage-outlives-server", feature: "monitoring", program: "status-false-alarm-full-server",
		under: "internal/storage", function: "NoteShortage",
		old: "memory = clusteredServerMemory", new: "if !$on { $0 }",
	},
	{
		name: "silent-server-is-up", feature: "monitoring", features: "only,send,any,cluster,faults,crash-server,long-fault",
		under: "internal/capacity", function: "measureSilence",
		new: "if $on { return 0 }",
	},
	{
		name: "idle-server-is-silent", feature: "monitoring", features: "only,send,any,cluster",
		under: "internal/capacity", function: "survey.addStream",
		old: "silence > silentAfter", new: "$0 || $on && silence > 0",
	},
	{
		name: "retries-counted-twice", feature: "monitoring", features: "only,send,any,retry-after",
		under: "internal/inspect/overview", function: "Retries.Plus",
		new: "if $on { o.Messages *= 2 }",
	},
	{
		name: "backlog-not-reported", feature: "monitoring", features: "only,send,any,work,slots",
		under: "dashboard", function: "kindFindings",
		new: "if $on { return nil }",
	},
	{
		name: "ordinary-retry-reported", feature: "monitoring", features: "only,send,any,retry-after",
		under: "dashboard", function: "classifyKind",
		new: `if $on && k.Retrying > 0 { return "behind" }`,
	},
}
