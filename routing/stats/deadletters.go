package stats

import "time"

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
