package msgstore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/policy/flow"
	"github.com/catga/catga-go/internal/risk"
	"github.com/catga/catga-go/internal/wire"
)

// The messages of a kind with lanes are stored by this package and dispatched by package keys. All lanes of a kind share
// one subject: with a subject for each of 10,000 lanes, the server takes 40 times as long to purge a message.

// Lane is the target of a message that the dispatcher of its kind's lanes assigns to a node.
const Lane = wire.AnyLane

const (
	fullLanesMaxAge  = 250 * time.Millisecond
	fullLanesTimeout = 250 * time.Millisecond // A send must not wait long for a check that is only advisory.
)

// laneStreams returns the configuration of LANES if this node handles a kind with lanes or has sent to one.
func (s *Store) laneStreams() []jetstream.StreamConfig {
	if !s.Lanes && !s.sentToLane.Load() {
		return nil
	}
	return []jetstream.StreamConfig{provision.Config(s.names, wire.Lanes, jetstream.StreamConfig{
		Discard: jetstream.DiscardNew, AllowAtomicPublish: true, AllowRollup: true, AllowDirect: true,
	})}
}

// fullLanes caches which lanes of a kind have reached their maximum backlog.
type fullLanes struct {
	refreshing atomic.Bool
	expires    time.Time                            // belongs to the goroutine that has set refreshing
	warned     bool                                 // about a missing permission; belongs to that goroutine too
	limits     atomic.Pointer[map[flow.Hash]uint64] // nil unless a dispatcher has stored a list
}

// HasLaneRecord reports whether a dispatcher has served the lanes of a kind. This outlasts the membership records of the
// kind's workers.
func (s *Store) HasLaneRecord(ctx context.Context, kind string) bool {
	return s.loadFullLanes(ctx, kind) != nil
}

// CheckLaneBacklog returns an error that wraps outcome.ErrFull if the dispatcher has recently reported a lane as full.
func (s *Store) CheckLaneBacklog(ctx context.Context, kind, lane string) error {
	if lane != "" && !s.sentToLane.Load() {
		s.sentToLane.Store(true)
	}
	if full := s.loadFullLanes(ctx, kind); full != nil && len(*full) > 0 {
		if limit, ok := (*full)[flow.HashOf(lane)]; ok {
			return fmt.Errorf("%w: lane %q of %s has reached its MaxBacklog of %d", outcome.ErrFull, lane, kind, limit)
		}
	}
	return nil
}

// loadFullLanes returns the cached list of full lanes, after refreshing it if that is due.
func (s *Store) loadFullLanes(ctx context.Context, kind string) *map[flow.Hash]uint64 {
	cached, ok := s.fullLanes.Load(kind)
	if !ok {
		cached, _ = s.fullLanes.LoadOrStore(kind, &fullLanes{})
	}
	f := cached.(*fullLanes)
	if f.refreshing.CompareAndSwap(false, true) {
		if !time.Now().Before(f.expires) && s.NC.IsConnected() {
			s.refreshFullLanes(ctx, kind, f)
		}
		f.refreshing.Store(false)
	}
	return f.limits.Load()
}

// refreshFullLanes reads the list of full lanes. After an error, the previous list stays in effect.
func (s *Store) refreshFullLanes(ctx context.Context, kind string, f *fullLanes) {
	stream := s.names.Stream(wire.Lanes)
	if f.warned && access.WasDenied(s.NC, "$JS.API.STREAM.MSG.GET."+stream) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, fullLanesTimeout)
	defer cancel()
	m, ok, err := read.Get(ctx, s.NC, stream, read.Query{LastBySubj: s.names.LaneRecordSubject(kind, wire.LaneFull)})
	switch {
	case errors.Is(err, natsio.ErrDenied):
		f.warned = true
		s.Log.Warn("cannot read which lanes are full, so this node's sends bypass MaxBacklog: generate its permissions again",
			"kind", kind, "err", err, risk.Attr())
	case err != nil:
		f.expires = time.Now().Add(natsio.RequestTimeout)
	case !ok:
		f.limits.Store(nil)
		f.expires = time.Now().Add(fullLanesMaxAge)
	default:
		f.limits.Store(new(maps.Collect(flow.Table(m.Data).All)))
		f.expires = time.Now().Add(fullLanesMaxAge)
	}
}
