package main

// timeBugs need a wrong clock or a write that arrives late.
var timeBugs = []bug{
	{
		name: "key-backoff-by-node-clock", feature: "clocks", program: "key-backoff-after-takeover",
		under: "routing/internal/keys", function: "dispatcher.loadCheckpoint",
		old: "elapsed := d.clock.Since(stored.Time)", new: "$0; if $on { elapsed = time.Since(stored.Time) }",
	},
	{
		name: "node-clock-trusted", feature: "clocks", program: "event-backoff-after-takeover",
		under: "internal/natsio/clock", function: "Clock.offset",
		new: "if $on { return 0 }",
	},
	{
		name: "late-fire-purges-next-timer", feature: "selection", program: "late-fire",
		under: "internal/job/timers", function: "FireMessage",
		old: "_, err := write.Publish(", new: "if $on { _, err := write.Publish(ctx, js, due); return err }; $0",
	},
}
