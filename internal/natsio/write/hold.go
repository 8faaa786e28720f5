package write

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/wire"
)

const (
	// MaxHold is how long a [Hold] lasts at most. It leaves a waiting request holdMargin of its timeout.
	MaxHold    = natsio.RequestTimeout - holdMargin
	holdMargin = 500 * time.Millisecond
)

// Hold delays the writes of a connection while a backup reads the ends of the streams. Membership is exempt.
//
// A write never waits until its deadline. If it is a new message, all new messages pass from then on, because the
// backup is consistent with or without them. If it records progress or removes something, it breaks the hold.
type Hold struct {
	of             *holds
	expiry         *time.Timer
	ended          chan struct{}
	admitsMessages atomic.Bool
}

// holds lists the active holds of a connection.
type holds struct {
	mu     sync.Mutex
	active []*Hold
}

// BeginHold holds the writes of nc that have not begun yet, until [Hold.End] or for MaxHold.
func BeginHold(nc *nats.Conn) *Hold {
	all := natsio.StateOf[holds](nc)
	all.mu.Lock()
	defer all.mu.Unlock()
	h := &Hold{of: all, ended: make(chan struct{})}
	h.expiry = time.AfterFunc(MaxHold, func() { h.End() })
	all.active = append(all.active, h)
	return h
}

// End releases the writes. It returns false if the hold has already expired or been broken.
func (h *Hold) End() (intact bool) {
	h.of.mu.Lock()
	defer h.of.mu.Unlock()
	i := slices.Index(h.of.active, h)
	if i < 0 {
		return false
	}
	h.of.active = slices.Delete(h.of.active, i, i+1)
	h.expiry.Stop()
	close(h.ended)
	return true
}

// HasEnded reports whether the writes have been released.
func (h *Hold) HasEnded() bool {
	select {
	case <-h.ended:
		return true
	default:
		return false
	}
}

func activeHolds(nc *nats.Conn) []*Hold {
	all := natsio.StateOf[holds](nc)
	all.mu.Lock()
	defer all.mu.Unlock()
	return slices.Clone(all.active)
}

// awaitHolds returns when a write to subject may begin. The content of the write must be final by then.
func awaitHolds(ctx context.Context, nc *nats.Conn, subject string) error {
	active := activeHolds(nc)
	if len(active) == 0 {
		return nil
	}
	bucket, isKey := wire.BucketOf(subject)
	if isKey && wire.IsMembershipStream(bucket.Stream()) {
		return nil
	}
	return awaitEnds(ctx, active, isKey || wire.IsCheckpointSubject(subject))
}

// awaitHoldsForRemoval returns when messages may be removed from a stream.
func awaitHoldsForRemoval(ctx context.Context, nc *nats.Conn, stream string) error {
	active := activeHolds(nc)
	if len(active) == 0 || wire.IsMembershipStream(stream) {
		return nil
	}
	return awaitEnds(ctx, active, true)
}

// awaitEnds waits for the holds as long as the deadline of ctx allows. A hold that begins later does not concern this
// write, because everything that has led to it precedes that hold.
func awaitEnds(ctx context.Context, active []*Hold, breaks bool) error {
	wait := MaxHold
	if deadline, ok := ctx.Deadline(); ok {
		left := time.Until(deadline)
		wait = left - min(left/2, holdMargin)
	}
	limited, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	for _, h := range active {
		if !breaks && h.admitsMessages.Load() {
			continue
		}
		select {
		case <-h.ended:
			continue
		case <-limited.Done():
		}
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case breaks:
			h.End()
		default:
			h.admitsMessages.Store(true) // Several sends under one deadline would otherwise use it up.
		}
	}
	return nil
}
