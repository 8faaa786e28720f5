// Package offer decides which work a member may be given, for the routing of messages and for the owners of keys. It has no
// clock and does no I/O.
package offer

// Stage is how far a member has come in its shutdown.
type Stage int

// These are the stages in their order.
const (
	Serving  Stage = iota
	Stopping       // Its application is shutting down, and its handlers serve the last requests.
	Draining       // It starts no further handler.
	Gone           // It has left, or was declared dead.
)

// Condition is everything about a member that decides what it is given.
type Condition struct {
	Stage          Stage
	IsUnready      bool // by its own account
	KeepsTasks     bool // See Kept in kvregistry.Member.
	IsUnresponsive bool
}

// Work is something that a member can be given.
type Work int

// These are the kinds of work.
const (
	Call      Work = iota // a call to any member
	Gather                // a call to all members
	Mail                  // a durable message for the member that a selector chooses; it may need that to become ready
	Broadcast             // It waits for the member.
	Key                   // the ownership of a key among the handlers of a kind, or among all members
	Task                  // the ownership of a key in a spread
)

// Rank orders the members that could take some work. Only those with the highest rank get it.
type Rank int

// These are the ranks in ascending order.
const (
	Never Rank = iota
	ifAllAreUnresponsive
	ifAllAreDraining
	ifAllAreUnready
	ifAllAreStopping
	Preferred
)

// Rank returns how much a member in this condition is preferred for some work.
func (c Condition) Rank(w Work) Rank {
	needsServing := w == Key || w == Task
	switch {
	case c.Stage == Gone, c.Stage != Serving && needsServing:
		return Never
	case w == Broadcast:
		return Preferred
	case w == Task && c.IsUnready && !c.KeepsTasks:
		return ifAllAreUnready
	case w == Task: // A task cannot move before its node is declared dead.
		return Preferred
	case c.IsUnresponsive:
		return ifAllAreUnresponsive
	case c.Stage == Draining:
		return ifAllAreDraining
	case w == Gather, w == Mail:
		return Preferred
	case c.IsUnready:
		return ifAllAreUnready
	case c.Stage == Stopping:
		return ifAllAreStopping
	}
	return Preferred
}
