package conformance

// difference marks the cells of one behavior that do not follow its rule.
type difference struct {
	behavior string
	paths    string // separated by spaces
	symptom  string // part of the error that the behavior returns
	reason   string
}

const (
	pinned     = "the message is addressed to its node, and waits for it"
	keptByTime = "a broadcast or an event has no owner that could be missing, and is retained for a fixed time"
)

// differences lists the cells that differ by design. A fault may be listed until it is fixed.
var differences = []difference{
	{"crash and failover", "To All JobTo", "not handled", pinned},
	{"long handler and crash", "To All JobTo", "not handled", pinned},
	{"expiry", "To JobTo", "within the hour", "a mailbox expires with its node, after Config.Forget"},
	{"expiry", "All Event", "the dead letters are []", keptByTime},
	{"expiry and pause", "To JobTo", "the dead letters are", "a mailbox expires with its node, after Config.Forget"},
	{"expiry and pause", "All", "not handled", "a broadcast waits 24 hours for a node that is away"},
	{"limits and crash", "To JobTo", "not handled", pinned},
	{"full shared limit", "To JobTo", "not handled", pinned},
	{"list and drop", "All", "the queued messages are []", "all nodes share one copy of a broadcast"},
	{"dead letter by an operator", "All", "not queued", "all nodes share one copy of a broadcast"},
}
