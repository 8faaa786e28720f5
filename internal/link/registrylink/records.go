package registrylink

import (
	"context"
	"time"
)

// Records reads the member records from NATS. Unlike a view, it works before the node has joined, and it does not lag.
type Records interface {
	// ListRecords returns the recent records by node ID.
	ListRecords(ctx context.Context) (map[string]Record, error)
	// ReadRecord returns the current record of a node. It reflects every write that was acknowledged before the call.
	ReadRecord(ctx context.Context, node string) (Record, error)
}

// Record says whether a node is absent, and since when. The zero value describes a node that the cluster has forgotten.
type Record struct {
	// IsPresent means that a process with the ID may be a member. ReadRecord also sets it for a process that is joining.
	IsPresent bool
	// Token identifies the incarnation that is a member, or is empty if the record names none.
	Token string
	// IsInDoubt means that the process does not respond, so it may be declared dead soon.
	IsInDoubt   bool
	IsAnonymous bool
	// HasExited means that the latest incarnation was declared dead with proof of its exit.
	HasExited bool
	// Ended is when the latest incarnation left or was declared dead, rounded down to milliseconds.
	Ended time.Time
}
