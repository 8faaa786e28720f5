package main

// rerunBugs concern ReplaceFailed, kept inputs and RunOnStart.
var rerunBugs = []bug{
	{
		name: "failure-keeps-id", feature: "replace", features: "only,send,any,replace",
		under: "internal/job/jobrecord", function: "Record.IsUnsuccessful",
		new: `if $on && r.IsRetryable() { return false }`,
	},
	{
		name: "success-is-replaced", feature: "replace", features: "only,send,any,replace",
		under: "internal/job/jobrecord", function: "Record.IsUnsuccessful",
		new: `if $on && r.State == Done { return true }`,
	},
	{
		name: "replacement-overtakes", feature: "replace", features: "only,send,any,replace,cancel",
		under: "internal/job/jobrecord", function: "Record.checkReplaceable",
		new: `if $on { return nil }`,
	},
	{
		name: "large-input-dropped", feature: "replace", features: "only,send,any,replace",
		under: "internal/job/jobstore", function: "Store.planParts",
		new: `if $on && r.IsFinal() { return jobrecord.LargeInput{} }`,
	},
	{
		name: "every-start-ticks", feature: "run-on-start", features: "only,send,any,run-on-start",
		under: "routing/internal/msgstore", function: "Store.claimStartupTick",
		new: `if $on { return newID(), nil }`,
	},
	{
		name: "no-start-ticks", feature: "run-on-start", features: "only,send,any,run-on-start",
		under: "routing/internal/msgstore", function: "Store.readTickRecord",
		new: `if $on { return read.Message{}, true, nil }`,
	},
}
