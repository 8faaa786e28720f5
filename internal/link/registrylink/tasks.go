package registrylink

import "context"

// TaskReader is part of the nodelocal.Internals of both a registry and a node. Only the program knows its assignments, so the
// command and the dashboard locate a task by its lock.
type TaskReader interface {
	// FindTaskHolder returns the ID of the node that runs the task of a key, or "" if none does.
	FindTaskHolder(ctx context.Context, spread, key string) (string, error)
}
