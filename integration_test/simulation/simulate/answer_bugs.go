package main

// answerBugs take an answer of NATS, or the lack of one, for more than it proves.
var answerBugs = []bug{
	{
		name: "replicating-is-conflict", feature: "answers", program: "push-at-cut-leader",
		under: "internal/natsio/write", function: "Publish",
		old: "if !natsio.IsReplicating(err) {",
		new: "if $on && natsio.IsReplicating(err) { return nil, jetstream.ErrKeyExists.APIError() }; $0",
	},
	{
		name: "stale-conflict-trusted", feature: "answers", program: "update-beside-deposed-leader",
		under: "state", function: "bucket.isStaleConflict",
		new: "if $on { return false }",
	},
	{
		name: "info-not-confirmed", feature: "answers", program: "list-at-cut-server",
		under: "internal/natsio/provision", function: "Describe",
		old: "info, err = read.CurrentInfo(ctx, js, stream)",
		new: "if $on { info, err = read.PeekInfo(ctx, js, stream); return err }; $0",
	},
	{
		name: "needs-no-responders", feature: "answers", program: "start-beside-subscriber",
		under: "internal/natsio/read", function: "reader.explainSilence",
		new: "if $on { return request(ctx) }",
	},
}
