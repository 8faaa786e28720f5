package main

// outboxBugs break the order of the starts and cancellations in an outbox.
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
}
