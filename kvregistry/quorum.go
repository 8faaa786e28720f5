package kvregistry

import (
	"github.com/catga/catga-go/internal/natsio/natsconn"
	"github.com/catga/catga-go/internal/wire"
)

// followQuorum keeps the connection on a server that reaches the bucket of members, until the registry stops.
func (r *Registry) followQuorum() {
	natsconn.FollowQuorum(r.ctx, r.nc, wire.Cluster(r.cfg.Cluster).Stream(wire.Members), r.isWaitingForBucket, r.sleepWhileHealthy)
}

// isWaitingForBucket reports whether Join or Observe is in progress, reads fail, or a renewal of the lease is overdue.
func (r *Registry) isWaitingForBucket() bool {
	if !r.isOpen.Load() {
		return len(r.opening) > 0
	}

	isRenewalOverdue := r.keeper.Own().IsRegistered() && r.lease.untilOverdue() <= 0
	return isRenewalOverdue || r.snapshot.Load().Stale
}

// sleepWhileHealthy returns when isWaitingForBucket may have become true.
func (r *Registry) sleepWhileHealthy() {
	view := r.snapshot.Load()
	if !r.isOpen.Load() || r.isWaitingForBucket() {
		return
	}

	select {
	case <-r.lease.overdue.C:
	case <-view.superseded:
	case <-r.ctx.Done():
	}
}
