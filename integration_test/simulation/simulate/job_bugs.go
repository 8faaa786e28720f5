package main

var jobBugs = []bug{
	{
		name: "job-retry-lost", feature: "jobs", features: "only,start,any,fail",
		under: "routing", function: "Queue.storeRetry",
		new: "if $on && failures == 2 { return nil }",
	},
	{
		name: "start-resets-job", feature: "jobs", features: "only,start,any,repeat",
		under: "internal/job/jobrecord", function: "Start.apply",
		new: "if $on && r.State == Done { *r = Record{} }",
	},
	{
		name: "other-body-is-a-repeat", feature: "jobs", features: "only,start,any,work,redo",
		under: "internal/job/jobrecord", function: "Start.ConflictsWith",
		new: "if $on { return false }",
	},
	{
		name: "canceled-job-begins", feature: "jobs", features: "only,start,any,work,slots,cancel",
		under: "internal/job/jobrecord", function: "Begin.check",
		new: "if $on && r.State == Canceled { return nil }",
	},
	{
		name: "delete-keeps-letter", feature: "jobs", features: "only,start,any,permanent,delete",
		under: "jobs", function: "store.dropDeadLetter",
		new: "if $on { return nil }",
	},
	{
		name: "key-stays-blocked", feature: "jobs", features: "only,start,key,retry-after,cancel,focus",
		under: "jobs", function: "store.dropCanceledMessage",
		new: `if $on && before.Key != "" { return }`,
	},
	{
		name: "reconciler-idles", feature: "jobs", features: "only,start,any,nodes,faults,storm,trap",
		under: "internal/job/reconcile", function: "reconciler.runRound",
		new: "if $on { return nil }",
	},
	{
		name: "ack-at-yield", feature: "jobs", features: "only,start,any,nodes,faults,storm,trap,outcome",
		under: "routing/internal/queue", function: "message.NoteYield",
		new: `if p, acked := m.consumer.q.findPuller(m.consumer.base, m.consumer.name()), make(chan bool, 1); $on {
			select {
			case p.background.callbacks <- func() { h := p.inFlight.bySeq[m.Seq]; h.verdict = ack; p.sendAck(h); acked <- true }:
				<-acked
			case <-p.done:
			}
		}`,
	},
	{
		name: "batch-skips-last", feature: "jobs", features: "only,start,any,batch",
		under: "jobs", function: "groupSequential",
		new: "if $on && len(requests) > 2 { requests = requests[:len(requests)-1] }",
	},
	{
		name: "step-forgotten", feature: "workflows", features: "only,start,any,step,sleep",
		under: "jobs", function: "checkpointSet.lookUp",
		new: `if $on && key == "0" && len(s.results) > 1 { return nil, false }`,
	},
	{
		name: "timer-not-fired", feature: "workflows", features: "only,start,any,await-signal,signal",
		under: "internal/job/jobstore", function: "Store.FireTimers",
		new: "if $on { return nil }",
	},
	{
		name: "early-signal-lost", feature: "workflows", features: "only,start,any,await-signal,signal,after",
		under: "internal/job/jobrecord", function: "Signal.apply",
		new: "if $on && r.IsUntouched() { return ErrNoChange }",
	},
	{
		name: "cancel-spares-children", feature: "workflows", features: "only,start,any,await-children,sleep,cancel-tree",
		under: "internal/job/jobrecord", function: "Cancel.apply",
		new: `if $on && e.Parent != "" { return ErrEnded }`,
	},
	{
		name: "series-skips-turn", feature: "series", features: "only,start,any,step,coalesce,repeat,focus",
		under: "jobs", function: "run.tryTurn",
		old: "!r.hasStopped(ctx, &predecessor)", new: "$0 && !$on",
	},
	{
		name: "running-run-covers-start", feature: "series", features: "only,start,any,step,coalesce,repeat,focus",
		under: "jobs", function: "store.findCoveringRun",
		new: "if $on { mode = modeReusable }",
	},
}

var flowBugs = []bug{
	{
		name: "decision-forgotten", feature: "selection", features: "only,start,any,await-any,push",
		under: "jobs", function: "run.loadDecision",
		old: "err = json.Unmarshal(data, &d)", new: "$0; if $on && d.Received > 0 { d = decision{} }",
	},
	{
		name: "latest-case-wins", feature: "selection", features: "only,start,any,await-any,push,signal,after",
		under: "jobs", function: "candidate.arrivedBefore",
		new: "if $on { return c.order > other.order }",
	},
	{
		name: "value-received-twice", feature: "pushes", features: "only,start,any,await-any,push",
		under: "jobs", function: "countReceived",
		new: "if $on { return map[string]int{} }",
	},
	{
		name: "unreceived-not-reported", feature: "pushes", features: "only,start,any,await-any,push,sleep",
		under: "jobs", function: "listUnreceived",
		new: "if $on { return nil }",
	},
	{
		name: "oldest-undo-first", feature: "undos", features: "only,start,any,undo,step,reject",
		under: "jobs", function: "run.runUndos",
		old: "r.control.enterPhase(phaseExecute)", new: "if $on { slices.Reverse(undos) }; $0",
	},
	{
		name: "cancel-skips-undos", feature: "undos", features: "only,start,any,undo,sleep,cancel",
		under: "internal/job/jobrecord", function: "Cancel.apply",
		old: "r.owesUndos()", new: "$0 && !$on",
	},
	{
		name: "skip-is-forgotten", feature: "undos", features: "only,start,any,skip-undo",
		under: "internal/job/jobrecord", function: "SkipUndo.apply",
		new: `if $on { e.Step += " of another job" }`,
	},
	{
		name: "drop-hides-refusal", feature: "undos", features: "only,start,any,skip-undo",
		under: "internal/job/jobstore", function: "Reporter.ReportDrop",
		old: "report.Keep && !isOwn", new: "$0 && !$on",
	},
	{
		name: "last-failure-forgotten", feature: "step retries", features: "only,start,any,try-step,sleep",
		under: "jobs", function: "run.tryStep",
		old: "gaveUpKey(try)); failed", new: "gaveUpPrefix + key); failed && !$on",
	},
	{
		name: "try-fails-the-run", feature: "step retries", features: "only,start,any,try-step",
		under: "jobs", function: "run.failTry",
		new: "if $on { return failure }",
	},
}
