package kvregistry

import (
	"math/rand/v2"
	"time"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/kvregistry/internal/schema"
)

// A crash of NATS can bring back the record of a released lock: one that an operator has overwritten with a delete marker, or
// one whose tombstone nats-server has omitted or dropped (see docs/internals/upstream.md). The record names a live node, and
// only that node knows that nobody works under it.

// scanDelayPerMember spreads the scans of the members after a restart of NATS, so that it serves two of them per second.
const scanDelayPerMember = 500 * time.Millisecond

// removeRevivedLocks scans the bucket after each reconnect, until the registry stops. A node that has never released a lock
// has nothing to find.
func (r *Registry) removeRevivedLocks() {
	scanned := r.nc.Stats().Reconnects
	retries := r.newLockRetries()
	for {
		current := r.snapshot.Load() // Every reconnect also publishes a view.
		connection := r.nc.Stats().Reconnects
		if !r.locks.hasReleased.Load() {
			scanned = connection
		}
		if current.Stale || connection == scanned {
			if r.waitForNextView(r.ctx, current) != nil {
				return
			}
			continue
		}

		spread := time.Duration(len(current.Members)+1) * scanDelayPerMember
		if !natsio.Sleep(r.ctx, retries.Next(r.ctx)+rand.N(spread)) {
			return
		}
		if err := r.removeLocks(r.isUnused); err != nil {
			r.log.Debug("cannot look for revived locks; retrying", "err", err)
			continue
		}
		scanned = connection
		retries.Reset()
	}
}

// isUnused reports whether a record names this incarnation, although it neither holds nor acquires its key. No later attempt
// adopts an existing record, so deleting it by its revision cannot end a term.
func (r *Registry) isUnused(m read.Message) bool {
	own := r.keeper.Own()
	h := schema.Change{Data: m.Data}.Holder()
	return h.Node == own.ID && h.Incarnation == own.Incarnation && !r.locks.isInUse(m.Subject)
}
