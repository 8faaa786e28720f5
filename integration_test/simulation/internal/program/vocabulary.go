package program

import "slices"

// Verb is what an [Op] does.
type Verb string

// The operations that create work.
const (
	Start    Verb = "start"
	Send     Verb = "send"
	Publish  Verb = "publish"
	Schedule Verb = "schedule"
)

// The operations on one job or schedule.
const (
	Get        Verb = "get"
	List       Verb = "list" // of all jobs
	Signal     Verb = "signal"
	Push       Verb = "push"
	Cancel     Verb = "cancel"
	CancelTree Verb = "cancel-tree" // jobs.CancelWithChildren
	Retry      Verb = "retry"
	Delete     Verb = "delete"
	Redo       Verb = "redo" // Delete, and then Start with the same ID
	Unschedule Verb = "unschedule"
)

// The operations on queues, dead letters and consumer groups.
const (
	Pause      Verb = "pause" // Node.PauseKind, and Resume after Op.For
	Resume     Verb = "resume"
	PauseNode  Verb = "pause-node" // Node.Pause, until Op.For has passed
	Drop       Verb = "drop"
	DropAll    Verb = "drop-all"
	Abort      Verb = "abort" // Pause, DropAll and Resume, the recipe of docs/observability.md
	RunNow     Verb = "run-now"
	DeadLetter Verb = "dead-letter" // QueuedMessages.DeadLetter
	Replay     Verb = "replay"
	DropDead   Verb = "drop-dead"
	Rewind     Verb = "rewind"
	Skip       Verb = "skip"
)

// Advance is Cluster.Advance of package clustertest. It is not generated: see Program.Advances.
const Advance Verb = "advance"

// The faults. Each lasts for Op.For.
const (
	Kill        Verb = "kill"
	Leave       Verb = "leave"   // a graceful shutdown
	Cut         Verb = "cut"     // The connection breaks.
	Silence     Verb = "silence" // The connection loses all traffic, but stays open.
	Freeze      Verb = "freeze"  // The handlers and the traffic of a process stop, and later continue.
	Trap        Verb = "trap"    // A fault strikes at one particular publish.
	Restart     Verb = "restart" // of all servers
	FillStream  Verb = "fill-stream"
	FillAccount Verb = "fill-account"
	Outage      Verb = "outage" // All nodes leave, so that hours can pass at little cost.
)

func listFaults() []Verb {
	return []Verb{Kill, Leave, Cut, Silence, Freeze, Trap, Restart, FillStream, FillAccount}
}

// IsFault reports whether v is a fault rather than a call of the API.
func (v Verb) IsFault() bool {
	return slices.Contains([]Verb{Outage, Hold, HoldConnections, Grow}, v) || v.IsServerFault() || slices.Contains(listFaults(), v)
}

// Creates reports whether v creates work.
func (v Verb) Creates() bool { return v == Start || v == Send || v == Publish || v == Schedule }

// Action is what an [Act] does.
type Action string

// The acts of any handler. Those that return an error do so in the first Act.Times runs.
const (
	Work       Action = "work"
	Fail       Action = "fail"
	Panic      Action = "panic"
	Snooze     Action = "snooze"
	RetryAfter Action = "retry-after"
	Permanent  Action = "permanent"
	Poison     Action = "poison" // It crashes the process in every run.
)

// The acts of a job.
const (
	Reject        Action = "reject" // It returns a HandlerError.
	Step          Action = "step"
	Steps         Action = "steps" // enough of them to spill from the record into pages
	Sleep         Action = "sleep"
	AwaitSignal   Action = "await-signal"
	StartChildren Action = "start-children"
	AwaitChildren Action = "await-children" // It starts them first.
	AwaitAny      Action = "await-any"      // Act.Times waits in a row for the signals, the queues and the act's children
	TryStep       Action = "try-step"       // Its first Act.Times attempts fail, and Act.For is its backoff.
	Undo          Action = "undo"           // Its first Act.Times attempts fail, and each takes Act.For.
	Cleanup       Action = "cleanup"        // It is Work, but is slow to return if the job is canceled.
)

// TryRetries is how often the step of [TryStep] is retried.
const TryRetries = 2

// Mode is the option of a job whose ID can have several runs.
type Mode string

// The modes.
const (
	Coalesce Mode = "coalesce"
	Reusable Mode = "reusable"
)

// Effect is what happens when a trap strikes.
type Effect string

// The effects of a trap.
const (
	KillBefore  Effect = "kill-before"
	KillAfter   Effect = "kill-after"
	CutAfter    Effect = "cut-after"
	LoseRequest Effect = "lose-request"
	LoseReply   Effect = "lose-reply"
	Stall       Effect = "stall"
)

// Subjects selects the publishes that a trap watches.
type Subjects string

// What a trap can watch.
const (
	JobRecords  Subjects = "job-records"
	Outcomes    Subjects = "outcomes" // the records of jobs that are done
	WorkQueues  Subjects = "work-queues"
	Keyed       Subjects = "keyed"
	Lanes       Subjects = "lanes"
	Events      Subjects = "events"
	Checkpoints Subjects = "checkpoints"
	Delayed     Subjects = "delayed"
	Timers      Subjects = "timers"
	DeadLetters Subjects = "dead-letters"
	Acks        Subjects = "acks"
	Calls       Subjects = "calls"   // Dispatchers assign work with calls,
	Replies     Subjects = "replies" // and workers report the result in the reply.
	Reads       Subjects = "reads"
	Deletes     Subjects = "deletes"
	LockInfo    Subjects = "lock-info" // the requests for the state of the bucket of locks
)

// The kinds. The suffix says which options the handler has: none, ClusterLimit, or PerLane and RateLimit.
const (
	JobPlain = "job.plain"
	JobLimit = "job.limit"
	JobLanes = "job.lanes"
	MsgPlain = "msg.plain"
	MsgLimit = "msg.limit"
	MsgLanes = "msg.lanes"
	EventA   = "ev.a"
	EventB   = "ev.b"
)

// Everyone is the Spec.To of a broadcast.
const Everyone = "*"

// unthrottledKey is a key that only the kinds without limits use. It is in the same partition as the busiest other key.
const unthrottledKey = "k9"

// The consumer groups.
const (
	PlainGroup     = "g1" // It subscribes to both kinds of events.
	ThrottledGroup = "g2" // It subscribes to EventA, with ClusterLimit and RateLimit.
)

// Subscription returns the kind under which a group handles a kind of event.
func Subscription(group, kind string) string { return group + ".on." + kind }

// ListGroups returns the groups that subscribe to a kind of event.
func ListGroups(kind string) []string {
	if kind == EventA {
		return []string{PlainGroup, ThrottledGroup}
	}
	return []string{PlainGroup}
}
