package main

// keepingBugs remove stored messages that are still needed.
var keepingBugs = []bug{
	{
		name: "subscription-holds-nothing", feature: "keeping", features: "only,flood-events",
		under: "internal/pubsub/groupstate", function: "Position.Hold",
		new: "if $on { return Hold{}, false }",
	},
	{
		name: "handled-messages-purged", feature: "keeping", features: "only,restart-in-window",
		under: "routing/internal/msgstore", function: "Store.KeepID",
		new: "if $on { return }",
	},
}
