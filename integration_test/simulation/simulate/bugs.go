package main

import (
	"slices"
)

// bugs are the planted bugs. Each feature has at least two. Prefer a change at the start of a function, which needs
// nothing but its signature to stay the same.
var bugs = slices.Concat(answerBugs, backlogBugs, coreBugs, deliveryBugs, endingBugs, rerunBugs, limitBugs, shareBugs, operatorBugs, outboxBugs, ownerBugs, testKitBugs, jobBugs, interruptionBugs, flowBugs, monitoringBugs, storageBugs, timeBugs)

var deliveryBugs = []bug{
	{
		name: "stored-but-refused", feature: "work queues", features: "only,send,any",
		under: "routing/internal/msgstore", function: "Store.Send",
		new: `if $on && m.ID == "m3" { m.ID = "copy"; _ = s.Send(ctx, m); return outcome.NotDelivered(outcome.ErrFull) }`,
	},
	{
		name: "crash-is-failure", feature: "failover", features: "only,send,key,work,nodes,faults,storm,kill",
		under: "routing/internal/keys", function: "dispatcher.recordResult",
		old: "m.countCrash()", new: "$0; if $on { m.failures++ }",
	},
	{
		name: "deadline-not-extended", feature: "work queues", features: "only,send,any,work,nodes",
		under: "routing/internal/queue", function: "puller.extendDeadlines",
		new: "if $on { return }",
	},
	{
		name: "backoff-blocks-partition", feature: "keys", features: "only,send,key,limited-key,retry-after",
		under: "routing/internal/keys", function: "keyQueues.startNext",
		new: "if $on && len(l.delayed) > 0 { return nil }",
	},
	{
		name: "retry-not-stored", feature: "work queues", features: "only,send,any,fail",
		under: "routing", function: "Queue.storeRetry",
		new: "if $on && failures == 2 { return nil }",
	},
	{
		name: "cluster-limit-ignored", feature: "work queues", features: "only,send,any,work,nodes",
		under: "routing", function: "Router.Handle",
		new: "if $on && o.ClusterLimit > 0 { o.ClusterLimit++ }",
	},
	{
		name: "snooze-is-fatal", feature: "retries", features: "only,send,any,snooze",
		under: "routing", function: "Runner.chooseStep",
		old: "return Snooze, snoozed.Delay", new: "if $on { return Dead, 0 }; $0",
	},
	{
		name: "backoff-too-long", feature: "retries", features: "only,send,any,fail",
		under: "routing", function: "Queue.storeRetry",
		new: "if $on && failures == 1 { delay += 2 * time.Minute }",
	},
	{
		name: "delay-halved", feature: "delays", features: "only,send,any,after",
		under: "routing", function: "Store.setDueTimeIn",
		new: "if $on { after /= 2 }",
	},
	{
		name: "due-message-lost", feature: "delays", features: "only,send,any,after,retry-after,faults,storm,fill-stream",
		under: "routing", function: "Store.PutBlocked",
		new: "if $on { return nil }",
	},
	{
		name: "key-forgets-backlog", feature: "keys", features: "only,send,key,work",
		under: "routing/internal/keys", function: "keyQueues.add",
		new: "if $on && l.keys[m.key] != nil && len(l.keys[m.key].rest) == 0 && m.seq%4 == 0 { delete(l.keys, m.key) }",
	},
	{
		name: "key-skips-backoff", feature: "keys", features: "only,send,key,retry-after",
		under: "routing/internal/keys", function: "keyQueues.retry",
		new: "if $on { after = time.Time{} }",
	},
	{
		name: "takeover-skips-open", feature: "failover", features: "only,send,key,work,nodes,faults,storm,kill",
		under: "routing/internal/keys", function: "recoveredState.recoverMessage",
		new: "if $on && seq <= e.previous.Read { return retryState{}, true }",
	},
	{
		name: "crash-finishes-event", feature: "failover", features: "only,publish,work,nodes,faults,storm,kill",
		under: "routing/internal/groups", function: "dispatcher.recordResult",
		new: "if $on && r.Is == statusCrashed { r.Is = statusDone }",
	},
	{
		name: "lane-limit-off-by-one", feature: "lanes", features: "only,send,lane,work",
		under: "routing/internal/keys", function: "laneQueues.place",
		old: "l.running >= l.limit.Concurrency", new: "$0 && !($on && l.running == l.limit.Concurrency)",
	},
	{
		name: "token-not-taken", feature: "lanes", features: "only,send,lane,rate",
		under: "internal/policy/flow", function: "Bucket.Take",
		new: "if $on { return }",
	},
	{
		name: "event-loses-key", feature: "events", features: "only,publish,work",
		under: "routing/internal/groups", function: "queues.add",
		new: `if $on && m.Seq%4 == 0 { keyHash = "" }`,
	},
	{
		name: "failed-event-finished", feature: "events", features: "only,publish,fail",
		under: "routing/internal/groups", function: "dispatcher.recordResult",
		new: "if $on && r.Is == statusFailed { r.Is = statusDone }",
	},
	{
		name: "tick-lost", feature: "schedules", features: "only,send,any,schedule",
		under: "routing", function: "Store.Forward",
		new: `if $on && e.Time.Unix()%20 == 0 && e.Header.Get(wire.HeaderScheduleNext) != "purge" { return nil }`,
	},
	{
		name: "busy-tick-runs", feature: "schedules", features: "only,send,any,schedule",
		under: "cluster", function: "Node.runUnlessBusy",
		new: "if $on { return run() }",
	},
	{
		name: "broadcast-skipped", feature: "broadcasts", features: "only,send,any,all,nodes",
		under: "routing", function: "Queue.handleMessage",
		new: `if $on && m.Target == msgstore.All && q.Node == "n2" && m.Seq%3 == 0 { m.finish(ack); return }`,
	},
	{
		name: "broadcast-not-retried", feature: "broadcasts", features: "only,send,any,all,nodes,fail",
		under: "routing", function: "Queue.applyHandlerResult",
		new: "if $on && m.Target == msgstore.All { err = nil }",
	},
	{
		name: "declaration-ignored", feature: "work queues", features: "only,send,any,late",
		under: "routing", function: "Router.isDeclared",
		new: "if $on { return false }",
	},
	{
		name: "nothing-released", feature: "failover", program: "stalls-after-crash",
		under: "routing", function: "consumer.releaseInFlight",
		new: "if $on { return nil }",
	},
	{
		name: "no-quarantine", feature: "failover", features: "only,send,any,work,poison",
		under: "routing", function: "IsSuspect",
		new: "if $on { return false }",
	},
	{
		name: "refusal-uses-attempt", feature: "retries", features: "only,publish,pause",
		under: "routing/internal/groups", function: "dispatcher.recordResult",
		new: "if $on && r.Is == statusRefused { a.line.Failures = max(a.line.Failures, 1) }",
	},
}

var limitBugs = []bug{
	{
		name: "keys-ignore-limits", feature: "limits", features: "only,send,key,limited-key,work",
		under: "routing", function: "Limiter.Acquire",
		new: "if $on && source == handler.Keyed { return Permit{}, true }",
	},
	{
		name: "laxest-limit-wins", feature: "limits", features: "only,send,any,work,nodes,lax",
		under: "internal/policy/flow", function: "KindLimit.Stricter",
		new: "if $on && l.Concurrency > 0 && other.Concurrency > 0 { l.Concurrency = max(l.Concurrency, other.Concurrency); return l }",
	},
	{
		name: "throttle-blocks-keys", feature: "limits", features: "only,send,key,limited-key,work",
		under: "routing", function: "Limiter.Acquire",
		new: `if $on && l != nil && source == handler.Keyed && r.Name == "msg.plain" && l.Kinds["msg.limit"] != nil { r = l.Kinds["msg.limit"] }`,
	},
	{
		name: "capacity-capped", feature: "limits", features: "only,send,any,work,nodes",
		under: "routing", function: "Router.Handle",
		new: `if $on && kind == "msg.plain" { o.ClusterLimit = 1 }`,
	},
	{
		name: "pool-too-large", feature: "pools", features: "only,send,any,work,pool",
		under: "routing", function: "NewPool",
		new: "if $on { return &Pool{size: size, free: size + 1} }",
	},
	{
		name: "pool-favors-last", feature: "pools", features: "only,send,start,any,to,work,step,pool",
		under: "routing", function: "claim.precedes",
		new: "if $on { return true }",
	},
}

var testKitBugs = []bug{
	{
		name: "advance-ignores-timers", feature: "test kit", features: "only,advance,start,any,sleep",
		under: "clustertest", function: "Cluster.listDelayed",
		old: "names.Subject(family, \">\")", new: `$0; if $on && family == wire.Timer { return }`,
	},
	{
		name: "advance-doubles", feature: "test kit", features: "only,advance,send,any,after",
		under: "clustertest", function: "Cluster.Advance",
		new: "if $on { d *= 2 }",
	},
}

var operatorBugs = []bug{
	{
		name: "pause-reaches-all-groups", feature: "groups", program: "paused-group",
		under: "routing", function: "internals.SetClusterPause",
		new: `if $on { kind = "ev.a" }`,
	},
	{
		name: "timeout-is-not-found", feature: "inspection", features: "only,start,any,get,latency,deadline",
		under: "jobs", function: "store.findJob",
		old: "err == nil && !j.IsJob()", new: "(err == nil || $on) && !j.IsJob()",
	},
	{
		name: "rewind-skips-one", feature: "groups", features: "only,publish,rewind",
		under: "internal/pubsub/groupstate", function: "Position.Rewind",
		new: "if $on { seq++ }",
	},
	{
		name: "rewind-keeps-replays", feature: "groups", features: "only,publish,rewind,permanent,replay",
		under: "internal/pubsub/groupstate", function: "Position.Repeat",
		new: "if $on { p.Rewind(seq); return }",
	},
	{
		name: "rewind-loses-keys", feature: "groups", features: "only,publish,rewind,work",
		under: "routing/internal/groups", function: "queues.add",
		new: `if $on && len(s.start.Passes) > 0 && m.Seq <= s.start.Passes[len(s.start.Passes)-1].Done { keyHash = "" }`,
	},
	{
		name: "gaps-ignored", feature: "groups", features: "only,publish,work,queued-events,drop",
		under: "internal/pubsub/groupstate", function: "Position.IsDropped",
		new: "if $on { return false }",
	},
	{
		name: "drop-takes-neighbors", feature: "groups", features: "only,publish,work,queued-events,drop",
		under: "internal/pubsub/groupstate", function: "Position.Drop",
		new: "if $on { gaps[0].From = 1 }",
	},
	{
		name: "event-backoff-stays", feature: "groups", features: "only,publish,retry-after,queued-events,run-now",
		under: "internal/pubsub/groupstate", function: "Store.EndBackoff",
		new: "if $on { return true, nil }",
	},
	{
		name: "withdrawn-without-letter", feature: "inspection", features: "only,send,any,after,dead-letter",
		under: "internal/inspect/queued", function: "Inspector.DeadLetter",
		new: "if $on { return in.Drop(ctx, ref) }",
	},
	{
		name: "skip-does-nothing", feature: "groups", features: "only,publish,skip,work",
		under: "internal/pubsub/groupstate", function: "Position.Skip",
		new: "if $on { return }",
	},
	{
		name: "dead-letter-not-stored", feature: "dead letters", features: "only,send,any,permanent",
		under: "routing", function: "Store.PutDeadLetter",
		new: "if $on { return nil }",
	},
	{
		name: "replay-only-drops", feature: "dead letters", features: "only,send,any,permanent,replay",
		under: "internal/inspect/deadletters", function: "Letters.Replay",
		new: "if $on { return d.Drop(ctx, seq) }",
	},
	{
		name: "pause-ignored", feature: "pauses", features: "only,send,any,pause",
		under: "routing", function: "Runner.SetClusterPause",
		new: "if $on { paused = false }",
	},
	{
		name: "resume-ignored", feature: "pauses", features: "only,send,any,pause",
		under: "routing", function: "Runner.SetClusterPause",
		new: "if $on && !paused { return false }",
	},
	{
		name: "drop-keeps-message", feature: "inspection", features: "only,send,any,after,drop,abort",
		under: "internal/inspect/queued", function: "scan.drop",
		new: "if $on { return len(ms), nil }",
	},
	{
		name: "drop-keeps-job", feature: "inspection", features: "only,start,any,after,drop,drop-all",
		under: "internal/inspect/queued", function: "scan.cancelJobs",
		new: "if $on { return nil, nil }",
	},
}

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
		new: `if p, acked := m.puller, make(chan bool, 1); $on {
			select {
			case p.jobDone <- func() { h := p.inFlight[m.Seq]; h.verdict = ack; p.sendAck(h); acked <- true }:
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
		under: "jobs", function: "stepTracker.lookUp",
		new: `if $on && key == "0" && len(t.results) > 1 { return nil, false }`,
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
		old: "r.undo.phase.Store(int32(phaseExecute))", new: "if $on { slices.Reverse(undos) }; $0",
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
