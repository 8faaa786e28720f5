package jobrun

import "context"

// HandleOption is the cluster.HandleOption with which package jobs identifies its handlers. Its type parameters are the
// types of package cluster with those names.
type HandleOption[RetryPolicy, Handler any] interface {
	// IsUnfinishedJob reports whether the message with this ID is a job that has a record and can still run.
	IsUnfinishedJob(ctx context.Context, id string) (bool, error)
	// WrapJobHandler returns the handler of a kind as package jobs needs it, given that handler inside all middleware.
	WrapJobHandler(kind string, policy RetryPolicy, h Handler) Handler
}
