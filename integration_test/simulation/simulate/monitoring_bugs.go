package main

var monitoringBugs = []bug{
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
