package keys

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natsio/write"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/policy/flow"
	"github.com/catga/catga-go/internal/risk"
	"github.com/catga/catga-go/internal/shutdown"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/routing/internal/delivery"
	"github.com/catga/catga-go/routing/internal/dispatch"
	"github.com/catga/catga-go/routing/internal/members"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

// Only nodes with RateLimit or PerLane dispatch the lanes of a kind. If there is none, another worker looks after the
// messages: it returns them to the work queue if the kind is handled without those options, and lets them expire like
// those of a work queue if it is not handled at all.

// unservedScanInterval is the time between two scans. A kind must be unserved in both, so that a restart moves nothing.
const unservedScanInterval = 30 * time.Second

// listLaneKinds returns the kinds that have messages in LANES, including finished ones.
func (k *Keys) listLaneKinds(
	ctx context.Context, streamExists func(context.Context, *nats.Conn, string) (bool, error),
) (kinds []string, err error) {
	stream := k.names.Stream(wire.Lanes)
	if !access.Allows(ctx, k.nc, "$JS.API.DIRECT.GET."+stream, "$JS.API.STREAM.INFO."+stream, "$JS.API.STREAM.MSG.GET."+stream) {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	var info *jetstream.StreamInfo
	exists, err := streamExists(ctx, k.nc, stream)
	if err == nil && !exists {
		return nil, nil
	}
	if err == nil {
		info, err = read.Info(ctx, k.js, stream, k.names.Subject(wire.LaneQueue, ">"))
	}
	switch {
	case errors.Is(err, natsio.ErrDenied), errors.Is(err, jetstream.ErrStreamNotFound):
		return nil, nil
	case err != nil:
		return nil, err
	}
	for subject := range info.State.Subjects {
		if _, kind := k.names.ParseSubject(subject); wire.CheckKind(kind) == nil {
			kinds = append(kinds, kind)
		}
	}
	return kinds, nil
}

// isUnserved reports whether no node is expected to dispatch the lanes of a kind.
func isUnserved(v *members.View, kind string) bool { return v.Fresh && !v.HasLanes(kind) }

// isSupervising reports whether this node looks after the lanes of a kind while they are unserved. One worker does so for
// all kinds, but it may lack the permissions, so one handler of the kind does it too.
func (k *Keys) isSupervising(kind string) bool {
	v := k.View()
	return members.Owner(wire.LanesLockPrefix, v.Workers("")) == k.Node || members.Owner(wire.LanesLock(kind), v.Workers(kind)) == k.Node
}

// superviseUnserved scans for the unserved lanes that this node is responsible for, until ctx is canceled.
func (k *Keys) superviseUnserved(ctx context.Context) {
	ownKinds := slices.Collect(maps.Keys(k.Kinds))
	var unserved map[string]*delivery.Expiry
	for natsio.Sleep(ctx, unservedScanInterval) {
		var kinds []string
		if slices.ContainsFunc(ownKinds, k.isSupervising) {
			kinds, _ = k.listLaneKinds(ctx, read.PeekExists) // The next scan tries again.
		}
		before := unserved
		unserved = map[string]*delivery.Expiry{}
		for _, kind := range kinds {
			if !isUnserved(k.View(), kind) || !k.isSupervising(kind) {
				continue
			}
			unserved[kind] = cmp.Or(before[kind], &delivery.Expiry{})
			expiry := unserved[kind].Cutoff(k.clock.Now(), k.View().KnowsKind(kind), k.Queue.PausedUntil(kind))
			if before[kind] == nil {
				continue
			}
			if err := k.drainWhileUnserved(ctx, kind, expiry); err != nil && ctx.Err() == nil && isUnserved(k.View(), kind) {
				k.Log.Warn("cannot move the messages of unserved lanes; retrying", "kind", kind, "err", err)
			}
		}
	}
}

// drainWhileUnserved runs drainLanes under the dispatcher's lock, and gives way as soon as a node serves the lanes.
func (k *Keys) drainWhileUnserved(ctx context.Context, kind string, expiry time.Time) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	k.wg.Go(func() {
		defer cancel()
		for v := k.View(); isUnserved(v, kind); v = k.View() {
			select {
			case <-v.Superseded:
			case <-ctx.Done():
				return
			}
		}
	})
	return k.Lock(ctx, wire.LanesLock(kind), func(ctx context.Context, _ dispatch.Term) error {
		return k.drainLanes(ctx, kind, expiry)
	})
}

// reportMoved logs that messages have escaped the limits of their lanes. Overriding a pause is an error.
func (k *Keys) reportMoved(kind string, moved int, progress *flow.Progress) {
	k.Log.Warn("no node has RateLimit or PerLane for the kind, so the messages in its lanes have moved to the work queue",
		"kind", kind, "messages", moved, risk.Attr())
	if progress.PausedMessages > 0 {
		k.Log.Error("a paused lane is running, because no node has PerLane for its kind: restore PerLane, or stop the kind with PauseKind",
			"kind", kind, "paused_messages", progress.PausedMessages, risk.Attr())
	}
}

// drainLanes moves the unfinished messages of a kind to its work queue or, if no node knows the kind, dead-letters those
// that were stored before expiry. It removes messages only from the front, so the pause of one lane keeps all from expiring.
func (k *Keys) drainLanes(ctx context.Context, kind string, expiry time.Time) (err error) {
	progress, err := flow.ReadProgress(ctx, k.nc, k.names, kind)
	if err != nil {
		return err
	}
	stream, subject := k.names.Stream(wire.Lanes), k.names.Subject(wire.LaneQueue, kind)
	info, err := read.CurrentInfo(ctx, k.js, stream)
	if err != nil {
		return err
	}
	end := info.State.LastSeq + 1 // A purge that arrives late must spare the records of the next dispatcher.
	drained, moved := uint64(0), 0
	purge := func(ctx context.Context) error {
		if drained == 0 {
			return nil
		}
		// The index goes first, or a dispatcher would count the messages that it lists as waiting.
		_, err := write.Purge(ctx, k.nc, stream, k.names.LaneRecordSubject(kind, wire.LaneIndex), end)
		if err == nil {
			_, err = write.Purge(ctx, k.nc, stream, subject, drained+1)
		}
		return err
	}
	defer func() {
		if err = errors.Join(err, purge(context.WithoutCancel(ctx))); moved > 0 {
			k.reportMoved(kind, moved, &progress)
		}
	}()
	query := read.Query{Seq: progress.Floor(), NextBySubj: subject, Batch: pageSize, MaxBytes: k.pageBytes}
	drained = query.Seq - 1
	for m, err := range read.All(ctx, k.nc, stream, query) {
		switch {
		case err != nil:
			return err
		case !progress.IsUnfinished(m.Seq, flow.HashOf(flow.LaneOf(m.Header))):
		case k.View().KnowsKind(kind):
			moving, _, cancel := shutdown.ExtendRelay(ctx, context.Canceled) // The deferred purge confirms the move.
			err := k.Queue.Move(moving, k.Queue.Entry(m, stream), msgstore.Any)
			cancel()
			if err != nil && !errors.Is(err, outcome.ErrDuplicate) {
				return err
			}
			if moved++; moved%pageSize == 0 { // This bounds the repeats if the node crashes.
				if err := purge(ctx); err != nil {
					return err
				}
			}
		case !m.Time.Before(expiry), progress.PausedMessages > 0, !progress.PausedUntil.Before(expiry):
			return nil
		case !k.Queue.StoreDeadLetter(k.Queue.Entry(m, stream), 0, delivery.ErrExpired):
			return fmt.Errorf("store message %d as a dead letter", m.Seq)
		}
		drained = m.Seq
	}
	// The lanes are empty, so their counts and full marks must not outlive them.
	if err := purge(ctx); err != nil {
		return err
	}
	drained = 0
	_, err = write.Purge(ctx, k.nc, stream, k.names.LaneRecordSubject(kind, wire.LaneFull), end)
	if err == nil {
		_, err = write.Purge(ctx, k.nc, stream, k.names.Subject(wire.LaneState, kind), end)
	}
	return err
}
