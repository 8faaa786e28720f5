package kvregistry

import (
	"github.com/catga/catga-go/internal/natsio/natsconn"
	"github.com/catga/catga-go/internal/wire"
)

// followQuorum keeps the connection on a server that reaches the bucket of members, until the registry stops.
func (r *Registry) followQuorum() {
	natsconn.FollowQuorum(r.ctx, r.nc, wire.Cluster(r.cfg.Cluster).Stream(wire.Members), r.isWaitingForBucket)
}

// isWaitingForBucket reports whether Join or Observe is in progress, reads fail, or a renewal of the lease is overdue.
func (r *Registry) isWaitingForBucket() bool {
	if !r.isOpen.Load() {
		return len(r.opening) > 0
	}

	isRenewalOverdue := r.keeper.Own().IsRegistered() && r.lease.remaining() < r.cfg.Lease*3/4
	return isRenewalOverdue || r.snapshot.Load().Stale
}
