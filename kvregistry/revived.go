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
		if err := r.removeUnusedRecords(); err != nil {
			r.log.Debug("cannot look for revived locks; retrying", "err", err)
			continue
		}
		scanned = connection
		retries.Reset()
	}
}

// removeUnusedRecords deletes the records that name this incarnation, although it neither holds nor acquires their keys. No
// later attempt adopts an existing record, so deleting one by its revision cannot end a term.
func (r *Registry) removeUnusedRecords() error {
	own := r.keeper.Own()
	var unused []read.Message
	for m, err := range r.store.Locks(r.ctx) {
		if err != nil {
			return err
		}

		h := schema.Change{Data: m.Data}.Holder()
		if h.Node == own.ID && h.Incarnation == own.Incarnation && !r.locks.isInUse(m.Subject) {
			unused = append(unused, m)
		}
	}
	return forEachLock(unused, func(m read.Message) error { return r.store.Unlock(r.ctx, m.Subject, m.Seq) })
}
