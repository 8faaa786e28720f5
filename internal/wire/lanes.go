package wire

// The families of the stream [Lanes]. The comments show the rest of the subject.
const (
	LaneQueue Family = "lane"  // <kind>; the lane is in HeaderLane
	LaneState Family = "lanes" // <kind> for the checkpoint, or <kind>.<LaneRecord>
	LaneFeed  Family = "laned" // <kind>; the server republishes the headers of LaneQueue here
)

// AnyLane addresses one of the nodes that handle the kind, through the dispatcher of the kind's lanes.
const AnyLane = Target(LaneQueue)

const (
	// HeaderNumPending is how many more messages match the query of a batched direct get.
	HeaderNumPending = "Nats-Num-Pending"
	// HeaderMsgSize is the size of the body that the server has omitted from a republished message.
	HeaderMsgSize = "Nats-Msg-Size"
)

// LaneRecord names a record that the dispatcher of a kind's lanes keeps beside its checkpoint. It starts with a dash,
// so it is never a token of a kind.
type LaneRecord string

// The records of a kind's lanes.
const (
	LaneLocalRuns LaneRecord = "-here"  // The messages that the dispatcher runs on its own node.
	LaneIndex     LaneRecord = "-index" // The segments of the index of unfinished messages.
	LaneFull      LaneRecord = "-full"  // The lanes that have reached their maximum backlog.
)

// LaneRecordSubject returns the subject of a record of a kind's lanes.
func (c Cluster) LaneRecordSubject(kind string, r LaneRecord) string {
	return c.Subject(LaneState, kind+"."+string(r))
}

// LimitLock returns the name of the lock whose holder is the arbiter of a kind's limits.
func LimitLock(kind string) string { return InternalLockPrefix + "limit." + kind }

// LanesLockPrefix starts the names that [LanesLock] returns.
const LanesLockPrefix = InternalLockPrefix + "lanes."

// LanesLock returns the name of the lock whose holder is the dispatcher of a kind's lanes.
func LanesLock(kind string) string { return LanesLockPrefix + kind }
