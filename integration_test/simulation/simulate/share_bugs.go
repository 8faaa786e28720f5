package main

const shareFeatures = "only,send,any,nodes,shares"

// shareBugs concern weights, full pools and paused lanes.
var shareBugs = []bug{
	{
		name: "kind-weight-ignored", feature: "pools", features: shareFeatures,
		under: "routing/internal/handler", function: "Pool.addKind",
		new: "if $on { weight = 1 }",
	},
	{
		name: "full-pool-pulls", feature: "pools", features: shareFeatures,
		under: "routing/internal/queue", function: "Queue.workConsumer",
		old: "c.isPooled = true",
		new: "$0; if $on { c.isPooled = false; c.process = func(m *message) { m.isRetriedHere = true; q.handleMessage(m) } }",
	},
	{
		name: "first-watcher-takes-all", feature: "pools", features: shareFeatures + ",cluster,latency",
		under: "routing/internal/queue", function: "puller.measureLoad",
		old: "p.runner != nil", new: "!$on && $0",
	},
	{
		name: "lane-weight-ignored", feature: "limits", features: shareFeatures,
		under: "routing/internal/keys", function: "laneQueues.setLimit",
		new: "if $on { limit.Weight = 0 }",
	},
	{
		name: "busy-lane-ignores-pause", feature: "limits", features: shareFeatures,
		under: "routing/internal/keys", function: "laneQueues.setLimit",
		new: "if $on && l.resolved { limit.Paused = false }",
	},
}
