package main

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
		under: "routing/internal/queue", function: "puller.resend",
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
		name: "mail-ignores-limits", feature: "limits", features: "only,send,to,limited-to,work",
		under: "routing", function: "Limiter.Acquire",
		new: "if $on && source == handler.Mail { return Permit{}, true }",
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
