package jobs

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/background"
	"github.com/catga/catga-go/internal/flight"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/risk"
	"github.com/catga/catga-go/internal/streams"
)

// A Start that fails can leave a record without a message. Its node repairs that in the background, in the direction
// that Start has reported: it removes the record after ErrNotDelivered, and sends the message again after ErrUnknown.

const repairInterval = time.Second

// startPermits bounds the memory that an outage costs. A start holds a permit from before its first write until it is
// resolved, so a start that could not be repaired does not begin.
var startPermits = flight.Limiter[*cluster.Node]{Max: 1024}

// repair resolves a failed start, given the job's stored record.
type repair func(ctx context.Context, stored *record) error

func (s store) acquireStartPermit(ctx context.Context) (release func(), err error) {
	if ctx.Err() != nil { // Such a start writes nothing, so it must not leave a repair behind.
		return nil, outcome.Ended(ctx)
	}
	ctx, cancel := withRequestTimeout(ctx)
	defer cancel()
	if release, err = startPermits.Acquire(ctx, s.node); err != nil {
		return nil, fmt.Errorf("%d other starts are still waiting for NATS: %w", startPermits.Max, err)
	}
	return release, nil
}

// resolveStart releases the permit of a start. If fix is not nil, it first calls fix in the background until that
// succeeds, the job has begun or is gone, or the node is closed.
func (s store) resolveStart(id string, fix repair, release func()) {
	if fix == nil {
		release()
		return
	}
	background.Go(s.node, func(ctx context.Context) {
		defer release()
		for streams.Wait(ctx, repairInterval) {
			j, err := s.readRecord(ctx, id)
			if errors.Is(err, streams.ErrMissing) {
				return
			}
			if err == nil && j.State == Waiting && j.Attempt == 0 {
				err = fix(ctx, &j)
			}
			if err == nil || errors.Is(err, cluster.ErrDuplicate) {
				return
			}
			if streams.IsPermanent(err) && !errors.Is(err, cluster.ErrFull) {
				break
			}
		}
		s.node.Config().Log.Warn("cannot resolve a failed start, so the job may stay waiting: start it again, or delete it",
			"id", id, risk.Attr())
	})
}

// undoStart returns a repair that removes the record own, unless another Start has taken it over.
func (s store) undoStart(own *record) repair {
	return func(ctx context.Context, stored *record) error {
		if own.Starter == "" || stored.Starter != own.Starter {
			return nil
		}
		return s.removeRecord(ctx, stored)
	}
}

// completeStart returns a repair that sends a message again. The message is packed before Start returns, because the
// caller may then modify it.
func (s store) completeStart(ctx context.Context, j *record, to cluster.Target, m cluster.Message, opts []cluster.SendOption) repair {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	undo := s.undoStart(j)
	packed, err := s.node.Pack(ctx, to, m, opts...)
	if err != nil { // For example, the ID is not valid UTF-8. If the message was stored, its handler restores the record.
		return undo
	}
	return func(ctx context.Context, stored *record) error {
		err := s.node.SendPacked(ctx, packed)
		if errors.Is(err, cluster.ErrTooLarge) {
			return undo(ctx, stored)
		}
		return err
	}
}
