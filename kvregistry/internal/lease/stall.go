package lease

import "time"

const (
	// stallTimeout is how long renewals go unanswered before the first member writes.
	stallTimeout = 2 * time.Second
	// stallTurn separates the turns of two members, so a cluster of any size has about four per second at most.
	stallTurn = 250 * time.Millisecond
	// minStallRound separates two turns of one member.
	minStallRound = 5 * time.Second
)

// IsWriteDue reports whether a member whose renewals have gone unanswered for some time should provoke an election with a write.
// The members take turns by rank, which starts at 0. sinceWrite is the age of this member's last turn.
func IsWriteDue(unanswered, sinceWrite time.Duration, rank, members int) bool {
	hasTurn := unanswered >= stallTimeout+time.Duration(rank)*stallTurn
	return hasTurn && sinceWrite >= max(minStallRound, time.Duration(members)*stallTurn)
}
