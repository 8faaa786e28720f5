package main

// fallingDueBugs let a message that the server is firing hit its successor.
var fallingDueBugs = []bug{
	{
		name: "barrier-skipped", feature: "falling due", features: "only,falling-due",
		under: "routing/internal/msgstore", function: "Store.awaitBarrier",
		new: "if $on { return nil }",
	},
	{
		name: "late-write-unchecked", feature: "falling due", features: "only,falling-due",
		under: "routing/internal/msgstore", function: "Store.awaitStaleFiring",
		new: "if $on { return false, nil }",
	},
	{
		name: "predecessor-forgotten", feature: "falling due", features: "only,falling-due",
		under: "routing/internal/msgstore", function: "wasStoredAfter",
		new: "if $on { return false }",
	},
	{
		name: "due-timer-reused", feature: "falling due", features: "only,falling-due",
		under: "internal/job/timers", function: "MayReuse",
		new: "if $on { return true }",
	},
}
