package main

const (
	stateSendFeatures   = "only,send,any,nodes,latency,transactions,state-send"
	repeatedRowFeatures = "only,send,any,repeated-row"
)

// outboxBugs lose the rows of an outbox, break their order, or let a repeat take effect.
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
	{
		name: "call-skips-relay", feature: "state-send", features: stateSendFeatures,
		under: "state", function: "bucket.awaitRelay",
		new: "if $on { return }",
	},
	{
		name: "repeated-row-is-new", feature: "repeated-row", features: repeatedRowFeatures,
		under: "routing/internal/msgstore", function: "Packed.Unpack",
		new: "if $on { return p.Message }",
	},
	{
		name: "cancel-leaves-no-receipt", feature: "repeated-row", features: repeatedRowFeatures,
		under: "routing/internal/msgstore", function: "Store.storeReceiptsOf",
		new: "if $on { return nil }",
	},
}
