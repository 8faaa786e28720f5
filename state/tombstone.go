package state

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natsio/write"
	"github.com/catga/catga-go/internal/wire"
)

// minTombstoneBatch is the number of tombstones from which a batch, with its six syncs, is clearly faster than one sync each.
const minTombstoneBatch = 32

// deleteAllExpired stores the tombstones of expired values, and adds the revisions that it has tried to a set.
//
// The watchers of all nodes find the same values at the same moment. Each starts with the oldest one alone, continues
// with growing groups, and if mayYield is set, stops after a group with a conflict. One of them therefore does the work.
func (b *bucket) deleteAllExpired(ctx context.Context, expired []read.Message, tried map[uint64]bool, mayYield bool) error {
	slices.SortFunc(expired, func(a, b read.Message) int { return cmp.Compare(a.Seq, b.Seq) })

	for size := 1; len(expired) > 0; size = min(8*size, maxKeys) {
		group := expired[:min(size, len(expired))]
		expired = expired[len(group):]
		for _, m := range group {
			tried[m.Seq] = true
		}

		rest := b.deleteInBatch(ctx, group)
		hasConflict := make([]bool, len(rest))
		err := flight.ForEach(parallelKeys, len(rest), func(i int) error {
			err := b.deleteExpired(ctx, rest[i])
			if errors.Is(err, errConflict) {
				hasConflict[i] = true
				return nil
			}
			return err
		})
		if err != nil {
			return err
		}
		if mayYield && slices.Contains(hasConflict, true) {
			return nil
		}
	}
	return nil
}

// deleteInBatch tries to store many tombstones with one commit, and returns the values that still need one.
//
// A power failure during a batch can remove a value without storing its tombstone. The batch therefore has only those keys
// for which that does no harm, because all their values have expired and the server is about to remove them anyway.
func (b *bucket) deleteInBatch(ctx context.Context, expired []read.Message) (rest []read.Message) {
	var batch []*nats.Msg
	for _, old := range expired {
		m := b.newEntry(old, nil, lastWriter(old.Header), 0)
		isDisposable := m.Header.Get(jetstream.MsgTTLHeader) != "" && m.Header.Get(wire.HeaderHidesUntil) == ""
		if isDisposable && access.Allows(ctx, b.nc, m.Subject, b.subject+wire.BarrierKey) {
			write.IfRevision(old.Seq)(m.Header)
			batch = append(batch, m)
		} else {
			rest = append(rest, old)
		}
	}

	info := b.shared.lastInfo.Load()
	if len(batch) < minTombstoneBatch || info == nil || write.BatchSize(batch) > natsio.MaxRecordBytes(b.nc) {
		return expired
	}

	ctx, cancel := context.WithTimeout(ctx, callTimeout/2) // The caller needs time for the single writes.
	defer cancel()
	if r, err := b.publishBatch(ctx, batch, info.Config.Replicas > 1); err != nil || r.Err != nil {
		return expired // The single writes find the reason.
	}
	return rest
}

// deleteExpired replaces an expired value with a tombstone, unless the store refuses the write. It returns errConflict if
// the value has changed.
func (b *bucket) deleteExpired(ctx context.Context, old read.Message) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if !access.Allows(ctx, b.nc, old.Subject) {
		return nil
	}

	_, err := b.shared.expiries.Do(ctx, old.Seq, func() (bool, error) { // All watchers of a node find it at the same moment.
		return b.compareAndSwap(ctx, b.newEntry(old, nil, lastWriter(old.Header), 0), old.Seq)
	})
	if errors.Is(err, cluster.ErrFull) || errors.Is(err, cluster.ErrDenied) {
		return nil
	}
	return err
}
