package jobs

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/flight"
	"github.com/catga/catga-go/internal/streams"
)

// A Start that fails can leave a record without a message. Its node repairs that in the background, in the direction
// that Start has reported: it removes the record after ErrNotDelivered, and sends the message again after ErrUnknown.

const (
	repairInterval = time.Second
	// maxRepairs bounds the memory that an outage costs. The starts that it interrupted come first, and those that
	// follow have rarely written anything.
	maxRepairs = 1024
)

var pendingRepairs flight.Registry[*cluster.Node, *atomic.Int32]

// repairStart calls repair with the job's record until it succeeds, the job has begun or is gone, or the node is closed.
func (s store) repairStart(id string, repair func(context.Context, *record) error) {
	pending, release := pendingRepairs.Acquire(s.node, func() *atomic.Int32 { return new(atomic.Int32) })
	finish := func() {
		pending.Add(-1)
		release()
	}
	if pending.Add(1) > maxRepairs {
		finish()
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		defer cancel()
		select {
		case <-s.node.Done():
		case <-ctx.Done():
		}
	}()
	go func() {
		defer finish()
		defer cancel()
		for streams.Wait(ctx, repairInterval) {
			j, err := s.readRecord(ctx, id)
			if streams.IsPermanent(err) || err == nil && (j.State != Waiting || j.Attempt > 0 || repair(ctx, &j) == nil) {
				return
			}
		}
	}()
}

// undoStart removes the record that a Start may have written, unless another Start has taken it over.
func (s store) undoStart(j *record) {
	s.repairStart(j.ID, func(ctx context.Context, stored *record) error { return s.removeOwnRecord(ctx, j, stored) })
}

// removeOwnRecord removes the stored record if the Start that has the record own wrote it.
func (s store) removeOwnRecord(ctx context.Context, own, stored *record) error {
	if own.Starter == "" || stored.Starter != own.Starter {
		return nil
	}
	return s.removeRecord(ctx, stored)
}

// completeStart sends a message that may not have been stored again. The message is packed before Start returns,
// because the caller may then modify it.
func (s store) completeStart(ctx context.Context, j *record, to cluster.Target, m cluster.Message, opts []cluster.SendOption) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	packed, err := s.node.Pack(ctx, to, m, opts...)
	if err != nil { // For example, the ID is not valid UTF-8. If the message was stored, its handler restores the record.
		s.undoStart(j)
		return
	}
	s.repairStart(j.ID, func(ctx context.Context, stored *record) error {
		err := s.node.SendPacked(ctx, packed)
		if errors.Is(err, cluster.ErrTooLarge) {
			return s.removeOwnRecord(ctx, j, stored)
		}
		return err
	})
}
