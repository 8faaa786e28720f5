package stats

import (
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/inspect/reasons"
)

// DeadLetter is a message that could not be handled, together with the reason.
type DeadLetter struct {
	Seq      uint64      // identifies the dead letter in Get, Replay and Drop
	Kind     string      // kind of the message
	ID       string      // ID of the message
	Key      string      // ordering key of the message, or empty
	Lane     string      // lane of the message, or empty
	From     string      // node that sent the message
	Node     string      // node on which it became a dead letter
	Reason   string      // text of the last error
	Stack    string      // stack trace, if the handler panicked
	Attempts int         // number of times a handler started on the message
	Subject  string      // NATS subject on which it was stored
	Sent     time.Time   // when it was first stored
	Died     time.Time   // when it became a dead letter
	Message  Raw         // encoded body
	Header   nats.Header // headers of the message
}

// Group returns the ID of the [DeadGroup] that l belongs to.
func (l DeadLetter) Group() string { return reasons.GroupOf(l.Kind, l.Reason) }

// DeadFilter selects the dead letters that match all of its non-zero fields.
type DeadFilter struct {
	Kind  string
	Group string    // The ID of a DeadGroup.
	Since time.Time // Matches letters that died at or after this time.
	After uint64    // Matches letters whose Seq is greater, for pagination.
	Limit int       // The maximum number of letters, oldest first.
	// PerSecond rate-limits ReplayAll so that the handlers can keep up. The default is no limit.
	PerSecond   float64
	Key         string // The ordering key.
	Lane        string
	Header      string // The name of a header that the message must have, in any case.
	HeaderValue string // A value that Header must have. It is an error without Header.
}

// DeadGroup summarizes the dead letters of one kind that failed for the same reason.
type DeadGroup struct {
	ID     string // Identifies the group in DeadFilter.Group.
	Kind   string
	Reason string // The error, with "…" for the parts that vary, such as order numbers.
	Count  int
	First  time.Time // When the oldest of them became a dead letter.
	Last   time.Time
	Nodes  []string // The nodes on which they failed, sorted.
	From   []string // The nodes that sent them, sorted.
}
