// Package presencelink declares the link between a node and the directories of package presence.
package presencelink

import "context"

// Node is the part of a node's nodelocal.Internals that keeps its directories.
type Node interface {
	// AddDirectory registers a directory, and advertises it in the node's record. It fails once Join has begun.
	AddDirectory(name string, d Directory) error
	// Directories returns the registered directories by name. The map must not be modified.
	Directories() map[string]Directory
	// ListOwners returns the members of every directory in the cluster, including those that this node does not have.
	ListOwners() map[string][]Member
}

// Directory is a directory as its node sees it. The node calls Open, Start and Close sequentially. After a failed Join,
// it calls Close without Start, and may call Open again.
type Directory interface {
	// Open subscribes before other nodes can see this one.
	Open(ctx context.Context, isMember bool) error
	// Start begins the replication, which lasts until Close. It does not block.
	Start(ctx context.Context)
	// Close undoes whatever Open and Start have done, and waits for the goroutines.
	Close()
	// SetMembers passes on each view, including the one that follows every reconnect. It does not block.
	SetMembers([]Member)
	// CountEntries returns the number of entries that the node owns.
	CountEntries() int
	// Versions returns what this copy has of each owner, including its own node. Copies with equal results are equal.
	Versions() map[string]Version
}

// Member is a member with the directory that has neither left nor been declared dead.
type Member struct {
	ID          string
	Incarnation uint64
	IsUnready   bool
}

// Version describes the copy of one node's entries.
type Version struct {
	Seq        uint64 // the latest known change
	IsComplete bool   // No earlier change is missing.
	IsUnready  bool
}

// Subscriptions is how many NATS subscriptions a directory needs.
const Subscriptions = 2
