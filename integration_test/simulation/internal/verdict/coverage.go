package verdict

// Proof ties a guarantee to a rule, and to a planted bug that this very rule must catch.
type Proof struct {
	Phrase string // a part of one line in docs/guarantees.md
	Rule   string
	Bug    string
}

// ListProofs returns at least one proof for each guarantee, other than those of [ListUnsimulated].
func ListProofs() []Proof {
	return []Proof{
		{"If `Send` returns nil", "lost-message", "retry-not-stored"},
		{"After `ErrNotDelivered`", "refused-but-runs", "stored-but-refused"},
		{"An ID is deduplicated across a restart", "id-forgotten", "handled-messages-purged"},
		{"A full queue rejects", "lost-message", "due-message-lost"},
		{"A delayed message is delivered", "runs-early", "delay-halved"},
		{"that it replaces is falling due", "due-change-lost", "barrier-skipped"},
		{"Each tick of a schedule", "tick-missed", "tick-lost"},
		{"A failed message is retried", "dead-without-cause", "snooze-is-fatal"},
		{"A crash uses up no attempt", "crash-uses-attempt", "crash-is-failure"},
		{"itself spends waiting for NATS", "dead-without-cause", "wait-uses-timeout"},
		{"A message is not redelivered", "runs-twice-at-once", "deadline-not-extended"},
		{"If handlers turn slow", "held-beside-idle-node", "surplus-kept"},
		{"A slow or paused kind", "stalls-after-send", "kinds-share-mailbox"},
		{"A poison message becomes", "poison-takes-neighbor", "no-quarantine"},
		{"`Leave` waits for running handlers", "leave-interrupts", "leave-skips-drain"},
		{"fails no call", "call-fails", "leave-drops-calls"},
		{"`Leave` waits until NATS has confirmed", "leave-repeats", "flush-gives-up"},
		{"Messages with the same key", "order", "key-forgets-backlog"},
		{"A failing key delays no other", "stalls-after-send", "backoff-blocks-partition"},
		{"hold while nodes join", "cluster-limit", "cluster-limit-ignored"},
		{"regardless of their backlogs", "pool-starves", "pool-favors-last"},
		{"Competing lanes share", "weight-ignored", "lane-weight-ignored"},
		{"`SharedLimit` share its slots", "weight-ignored", "kind-weight-ignored"},
		{"`SharedLimit` is full", "full-pool-holds", "full-pool-pulls"},
		{"A paused lane", "paused-lane-runs", "busy-lane-ignores-pause"},
		{"Each consumer group handles", "lost-event", "failed-event-finished"},
		{"A full stream removes no event", "full-stream-loses", "subscription-holds-nothing"},
		{"a group that is down", "stalls-after-send", "pause-reaches-all-groups"},
		{"`RewindGroup` delivers", "rewind-misses", "rewind-skips-one"},
		{"causes no event to be repeated", "skipped-event-runs", "skip-not-fenced"},
		{"All followers of a topic", "follower-differs", "follower-ignores-gap"},
		{"If `Start` returns nil", "job-stuck", "reconciler-idles"},
		{"the job runs until it is done", "reconciler-hides-loss", "job-retry-lost"},
		{"A job's message is acknowledged", "ack-before-outcome", "ack-at-yield"},
		{"A repeated `Start`", "finished-runs-again", "start-resets-job"},
		{"has another message", "start-drops-body", "other-body-is-a-repeat"},
		{"Later runs see", "step-repeats", "step-forgotten"},
		{"If `Signal` returns nil", "signal-disagrees", "early-signal-lost"},
		{"If `Push` returns nil", "push-lost", "unreceived-not-reported"},
		{"ends without receiving a signal", "signal-vanishes", "unread-signal-hidden"},
		{"If `PushOrStart` returns nil", "cart-loses-value", "success-drops-values"},
		{"A failed job keeps its values", "cart-loses-value", "push-erases-failed-job"},
		{"`Continue` keeps", "continuation-differs", "continue-keeps-steps"},
		{"Whatever follows a job", "waiter-overtakes", "canceled-means-stopped"},
		{"the next message with its key", "successor-overtakes-undo", "undos-release-key"},
		{"its ancestors after `CancelWithChildren`", "undo-overtakes-child", "undos-ignore-children"},
		{"If `Cancel` returns nil", "cancel-undone", "canceled-job-begins"},
		{"runs the undos", "undo-missed", "cancel-skips-undos"},
		{"With `Coalesce` or `Reusable`", "series-overlaps", "series-skips-turn"},
		{"A call returns one node's reply", "call-misreports", "lost-call-not-delivered"},
		{"only with `Idempotent`", "call-repeats", "every-call-idempotent"},
		{"are serialized", "update-lost", "conflict-ignored"},
		{"`Get` and `All` see every change", "get-sees-outdated", "get-not-confirmed"},
		{"With `state.By`", "message-applied-twice", "writer-forgotten"},
		{"is strictly serializable", "transaction-skewed", "read-key-is-no-condition"},
		{"A transaction is stored whole", "transaction-lost", "batch-drops-writes"},
		{"never see a part of one", "torn-read", "scan-ends-early"},
		{"An expired value is never returned", "expired-value-returned", "get-ignores-expiry"},
		{"A value never expires early", "expires-early", "lifetime-halved"},
		{"two reads that did not hold together", "torn-read", "reads-of-two-moments"},
		{"A page of `Range`", "transaction-skewed", "index-misses-changes"},
		{"`KeepTTL` keeps", "expired-value-returned", "kept-value-is-permanent"},
		{"a copy from `WatchPrefix`", "copy-differs", "watcher-splits-batch"},
		{"Watchers report an expiry", "expiry-unreported", "watcher-ignores-expiry"},
		{"jobs of `state.Send`", "state-send-differs", "relay-skips-a-row"},
		{"in the order of their commits", "state-send-reordered", "relay-reverses-a-page"},
		{"A row of an outbox that is sent again", "repeated-row-wins", "repeated-row-is-new"},
		{"A row of an outbox that is sent again", "repeated-row-wins", "cancel-leaves-no-receipt"},
		{"When a call with `state.Send` returns", "state-send-late", "call-skips-relay"},
		{"take effect in order", "outbox-cancel-missed", "cancel-overtakes-start"},
		{"take effect in order", "outbox-start-lost", "repeated-cancel-hits-successor"},
		{"One node at a time leads", "terms-overlap", "term-outlives-trust"},
		{"One node at a time leads", "terms-overlap", "verdict-skips-lease"},
		{"ends no term", "short-outage-ends-term", "lease-too-short"},
		{"the fencing token increases", "term-fence-decreases", "fence-wraps"},
		{"if the lock was lost", "lost-lock-unreported", "lost-lock-succeeds"},
		{"locks of a dead node disappear", "directory-wrong", "dead-holder-stays"},
		{"`ErrLocked` means", "holder-invented", "silence-means-locked"},
		{"`ErrLocked` means", "holder-invented", "dead-holder-listed"},
		{"all copies of a directory", "presence-differs", "presence-outlives-node"},
		{"all copies of a directory", "presence-differs", "presence-gap-ignored"},
		{"all copies of a directory", "presence-differs", "presence-backlog-skipped"},
		{"all copies of a directory", "presence-stays-marked", "presence-mark-stays"},
		{"each task runs on the owner of its key", "task-misplaced", "removed-task-runs"},
		{"each task runs on the owner of its key", "task-stays-stopped", "task-not-adopted"},
		{"the owner is the preferred node", "task-misplaced", "assignment-ignored"},
		{"a task is canceled only if", "task-disturbed", "set-restarts-tasks"},
		{"a successor waits until the task", "handover-too-early", "task-lock-per-node"},
		{"cancels the holders of locks", "handover-too-early", "leave-abandons-holder"},
		{"known to be unready", "unready-node-chosen", "calls-ignore-readiness"},
		{"that all its nodes share", "needless-move", "shared-failure-moves-tasks"},
		{"no longer `Online`", "stops-while-online", "stop-not-announced"},
		{"All nodes converge", "views-differ", "view-misses-update"},
		{"at most one live process", "id-shared", "id-taken-unasked"},
		{"A NATS outage does not cause a live node", "false-death", "outage-kills-peers"},
		{"rejoins by itself", "member-missing", "dead-stays-dead"},
		{"accepted before the backup began", "backup-loses", "backup-omits-changes"},
		{"Nodes can keep running during a restore", "restore-loses-new-messages", "takeover-trusts-old-runs"},
		{"returns only when all replicas are complete", "backup-loses", "restore-commits-early"},
		{"never replaces surviving data", "restore-rolls-back", "restore-ignores-survivor"},
		{"A released lock stays free", "gone-returns", "own-lock-overwritten"},
		{"A released lock stays free", "gone-returns", "deletion-leaves-no-tombstone"},
		{"A finished job stays gone", "gone-returns", "revived-job-visible"},
		{"never outvotes", "survivor-outvoted", "empty-server-votes"},
		{"never helps a deposed leader", "deposed-leader-revived", "empty-server-follows"},
		{"never leads without messages", "incomplete-replica-leads", "laggard-skips-messages"},
		{"Nothing is reported as missing", "false-absence", "timeout-is-not-found"},
		{"`Drop` removes no message", "lost-event", "drop-takes-neighbors"},
		{"`Drop` removes no message", "dropped-message-starts", "copy-outlives-drop"},
		{"returns nil for a paused kind", "dropped-message-runs", "drop-all-guesses"},
		{"After `PauseKind`", "runs-while-paused", "pause-ignored"},
	}
}

// ListUnsimulated returns a phrase of each guarantee that the simulator cannot check.
func ListUnsimulated() []string {
	return []string{
		// A program gives each ID one mode. Package jobs tests the changes in fake time.
		"The options of `Start` can change",
		// The simulated servers have ample storage. Package limits tests growth with real ones.
		"grows before it rejects",
		"Growth does not undo a change",
		"A full bucket [drops",           // No program stores enough results. Package jobs fills a small bucket in fake time.
		"written in a SQL transaction",   // A database does not run in fake time.
		"lets the relay delete the rows", // Package sqltx tests that with a fake database.
		// The simulator restarts nats-server without package embedded. Package disks tests damage with real processes.
		"files of one of three embedded servers",
		"Two embedded clusters",
		"After a kill at any instant", // Package crashpoints enumerates the system calls of real processes.
		"a backup of another lineage", // No simulated cluster takes periodic backups. Package admin tests them in fake time.
	}
}
