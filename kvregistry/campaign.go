package kvregistry

import (
	"cmp"
	"context"
	"math"

	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

// Campaign is [Registry.Lock] for the elections and tasks of package cluster, which passes the name as it is stored. Any
// winner will do, so candidates do not take turns, and one that has crashed delays no failover.
func (r *Registry) Campaign(ctx context.Context, stored string, do func(context.Context, *Term) error) error {
	return r.runLocked(ctx, lockRequest{name: stored, permits: 1, wait: math.MaxInt64}, do)
}

// FindTaskHolder returns the ID of the node that runs the task of a key, or "" if none does. Only the program knows its
// assignments, so the catga command and the dashboard locate a task by its lock.
func (r *Registry) FindTaskHolder(ctx context.Context, spread, key string) (string, error) {
	escaped, err := wire.EscapeTaskKey(key)
	if err := cmp.Or(wire.CheckKind(spread), err); err != nil {
		return "", outcome.Invalid(err)
	}

	h, err := r.readHolder(ctx, wire.TaskLock(spread, escaped))
	return h.Node, err
}
