package main

const rushFeatures = "only,send,any,rush,faults,trap"

// answerBugs take an answer of NATS, or the lack of one, for more than it proves.
var answerBugs = []bug{
	{
		name: "replicating-is-conflict", feature: "answers", program: "state-beside-hung-disk",
		under: "internal/natsio/write", function: "judge.rule",
		new: "if $on && natsio.IsReplicating(refusal) { return ruling{err: newConflict()} }",
	},
	{
		name: "stale-conflict-trusted", feature: "answers", program: "update-beside-deposed-leader",
		under: "internal/natsio/write", function: "dependsOnServer",
		new: "if $on && natsio.IsRevisionConflict(err) { return false }",
	},
	{
		name: "rival-read-trusted", feature: "answers", program: "update-beside-deposed-leader",
		under: "internal/natsio/replicas", function: "Group.UnanimityAge",
		new: "if $on { return g.QuorumAge() }",
	},
	{
		name: "get-not-confirmed", feature: "answers", program: "get-beside-deposed-leader",
		under: "internal/natsio/read", function: "reader.getConfirmed",
		new: "if $on { return r.askLeader(ctx, q) }",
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
	{
		name: "lost-commit-is-stored", feature: "answers", features: rushFeatures,
		under: "internal/natsio/write", function: "GroupCommit.newSender",
		old: "a.Seq != 0", new: "(a.Seq != 0 || $on && a.Err != nil)",
	},
	{
		name: "lost-commit-is-refused", feature: "answers", features: rushFeatures,
		under: "internal/natsio/write", function: "GroupCommit.newSender",
		old: "group[i].Lost = a.Lost()", new: "if !$on { $0 }",
	},
}
