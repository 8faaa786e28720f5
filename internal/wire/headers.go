package wire

import "strings"

// Version is the protocol version of a message without [HeaderVersion].
const Version = "1"

// The prefixes of header names that users cannot set.
const (
	CatgaHeaderPrefix = "Catga-"
	NATSHeaderPrefix  = "Nats-"
)

// Headers of any message.
const (
	HeaderContentType = "Content-Type"  // The encoding of the body. The default is JSON.
	HeaderVersion     = "Catga-Version" // The protocol version.
	HeaderFrom        = "Catga-From"    // The ID of the sending node.
	HeaderID          = "Catga-Id"      // The ID that the handler sees. It is the same in every attempt.
	HeaderSelect      = "Catga-Select"  // The selector that the metadata of a recipient must match.
	HeaderExcept      = "Catga-Except"  // The ID of a node that must not receive the message.
)

// Headers of durable messages.
const (
	HeaderKey        = "Catga-Key"        // The ordering key.
	HeaderLane       = "Catga-Lane"       // The lane. It stays with the message in every stream.
	HeaderRoute      = "Catga-Route"      // The target of a message that waits in the work queue for its kind's first handler.
	HeaderBroadcast  = "Catga-Broadcast"  // Marks the retry or the replay of a broadcast, which is meant for one node alone.
	HeaderKind       = "Catga-Kind"       // The kind, where the subject does not contain it.
	HeaderSent       = "Catga-Sent"       // When the original of a copy was stored, in Unix milliseconds.
	HeaderAccepted   = "Catga-Accepted"   // When a delayed message was sent, in Unix nanoseconds.
	HeaderWoken      = "Catga-Woken"      // When the timer of a suspended job fired, in Unix milliseconds.
	HeaderDelay      = "Catga-Delay"      // Distinguishes delayed messages that have the same ID.
	HeaderSkip       = "Catga-Skip"       // The token of a schedule that prevents overlapping runs.
	HeaderFailures   = "Catga-Failures"   // The number of failed attempts.
	HeaderFailing    = "Catga-Failing"    // When the first of them failed, in Unix milliseconds; see FailingSince.
	HeaderLastError  = "Catga-Last-Error" // The error of the last of them; see LastError.
	HeaderDeliveries = "Catga-Deliveries" // The number of earlier deliveries that had no outcome.
	HeaderJobAgain   = "Job-Again"        // Marks the message of a job that may already have one.
	HeaderJobRefused = "Job-Refused"      // Why the start of a committed job was refused, which makes its message a dead letter.
	HeaderJobValue   = "Job-Value"        // Marks a pushed value that its job has skipped, and names its queue as a quoted Go string.
)

// Headers that a dead letter has in addition to those of its message.
const (
	DeadHeaderPrefix   = "Catga-Dead-"
	HeaderDeadReason   = "Catga-Dead-Reason"   // The last error.
	HeaderDeadStack    = "Catga-Dead-Stack"    // The stack of a panic, as a quoted Go string.
	HeaderDeadNode     = "Catga-Dead-Node"     // The node that gave up.
	HeaderDeadAttempts = "Catga-Dead-Attempts" // The number of attempts.
	HeaderDeadSubject  = "Catga-Dead-Subject"  // The full subject of the message's destination.
)

// Headers of calls.
const (
	HeaderEncoding  = "Catga-Encoding"  // The compression that a caller accepts, or that a reply uses.
	HeaderCall      = "Catga-Call"      // A status query about a call, or a reply that is not the handler's answer.
	HeaderAbandoned = "Catga-Abandoned" // With a status query: the caller has given up.
	HeaderMemory    = "Catga-Memory"    // How far back a node remembers calls, when it reports one as never seen.
)

// HeaderBy identifies the last keyed message that changed a value in a state store.
const HeaderBy = "Catga-By"

// Headers that NATS defines.
const (
	HeaderMsgID            = "Nats-Msg-Id"             // The server deduplicates messages by this ID.
	HeaderSchedule         = "Nats-Schedule"           // A cron expression, an interval, or ScheduleAtPrefix and a time.
	HeaderScheduleTarget   = "Nats-Schedule-Target"    // The subject that a schedule publishes to.
	HeaderScheduleZone     = "Nats-Schedule-Time-Zone" // The time zone of a cron expression.
	HeaderScheduler        = "Nats-Scheduler"          // The subject of the schedule that produced a message.
	HeaderScheduleNext     = "Nats-Schedule-Next"      // The next tick of that schedule.
	HeaderServiceError     = "Nats-Service-Error"      // The first line of a handler's error, as in nats.go/micro.
	HeaderServiceErrorCode = "Nats-Service-Error-Code" // The code of that error, as in HTTP.
)

// ScheduleAtPrefix starts the [HeaderSchedule] of a message that is due once. A time in RFC 3339 follows.
const ScheduleAtPrefix = "@at "

// Keys that a node adds to its metadata in NATS service discovery.
const (
	ServiceIncarnation = "catga.incarnation"
	ServiceToken       = "catga.token"
	ServiceState       = "catga.state"
	ServiceEndpoint    = "catga.endpoint"
)

// IsNATSHeader reports whether a header belongs to NATS. A copy of a stored message must drop such headers, because the
// server rejects the ones that it added itself.
func IsNATSHeader(name string) bool { return strings.HasPrefix(name, NATSHeaderPrefix) }

// IsProtocolHeader reports whether a header belongs to Catga or to NATS rather than to the user.
func IsProtocolHeader(name string) bool {
	return strings.HasPrefix(name, CatgaHeaderPrefix) || IsNATSHeader(name)
}
