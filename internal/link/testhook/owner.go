package testhook

import "context"

// Owner is the part of a node's nodelocal.Internals that shows its readiness and the tasks of its spreads.
type Owner interface {
	// PendingOwnership describes a change that the node has not published or applied yet, or returns "".
	PendingOwnership(ctx context.Context) string
	// RunningTasks returns the keys whose tasks are running on the node, or false if it has no such spread.
	RunningTasks(spread string) (keys []string, ok bool)
}
