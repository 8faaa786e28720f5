package main

const stateSendFeatures = "only,send,any,nodes,latency,transactions,state-send"

// outboxBugs lose the rows of an outbox, or break their order.
var outboxBugs = []bug{
	{
		name: "cancel-overtakes-start", feature: "outbox", features: "only,send,any,outbox",
		under: "internal/job/packedjob", function: "applyCancelsOfJob",
		new: "if $on && len(rows) == 2 && IsCancel(rows[1].Data) { send(rows[1:]); send(rows[:1]); return }",
	},
	{
		name: "repeated-cancel-hits-successor", feature: "outbox", features: "only,send,any,outbox",
		under: "jobs", function: "store.tryCancelPacked",
		new: "if $on { c.Token = newIncarnation() }",
	},
	{
		name: "relay-skips-a-row", feature: "state-send", features: stateSendFeatures,
		under: "state", function: "relay.sendPage",
		old: "case m.Seq < s.floor:", new: "case m.Seq < s.floor || $on && m.Seq%5 == 0:",
	},
	{
		name: "relay-reverses-a-page", feature: "state-send", features: stateSendFeatures,
		under: "state", function: "relay.sendPage",
		new: "if $on { slices.Reverse(page) }",
	},
}
