package jobs

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/policy/flow"
	"github.com/catga/catga-go/internal/wire"
)

// pauseCheckAge is how long a job must have been unchanged before a pause is worth a request. Most jobs start sooner.
const pauseCheckAge = time.Second

// pauseView holds the pauses that one call has read.
type pauseView struct {
	*store
	kinds func() ([]cluster.PausedKind, error)
	lanes map[string]*flow.Progress // by kind
}

func (s *store) newPauseView(ctx context.Context) pauseView {
	return pauseView{store: s, lanes: map[string]*flow.Progress{}, kinds: sync.OnceValues(func() ([]cluster.PausedKind, error) {
		return s.pauseReads.Do(ctx, struct{}{}, func() ([]cluster.PausedKind, error) { return s.node.PausedKinds(ctx) })
	})}
}

// explain replaces the reason of a job that is queued because its kind or its lane is paused.
func (v pauseView) explain(ctx context.Context, job Job, j *record) Job {
	if job.Reason != reasonQueue || v.since(j.Changed).Abs() < pauseCheckAge {
		return job
	}
	kinds, _ := v.kinds()
	if slices.ContainsFunc(kinds, func(p cluster.PausedKind) bool { return wire.PauseCovers(p.Kind, j.Kind) }) {
		job.Reason = reasonPause
	} else if lane := laneOf(j); lane != "" { // Most kinds have no lanes, so the others are not worth a request.
		if v.lanes[j.Kind] == nil {
			v.lanes[j.Kind] = new(v.readLaneCheckpoint(ctx, j.Kind))
		}
		if v.lanes[j.Kind].IsPaused(flow.HashOf(lane)) {
			job.Reason = reasonPause
		}
	}
	return job
}

// readLaneCheckpoint returns the zero Progress if the kind has no checkpoint, or if this node cannot read it.
func (s *store) readLaneCheckpoint(ctx context.Context, kind string) flow.Progress {
	ctx, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
	defer cancel()
	nc, stream := s.node.Conn(), s.names().Stream(wire.Lanes)
	if !access.Allows(ctx, nc, "$JS.API.DIRECT.GET."+stream, "$JS.API.STREAM.INFO."+stream, "$JS.API.STREAM.MSG.GET."+stream) {
		return flow.Progress{}
	}
	if exists, _ := read.Exists(ctx, nc, stream); !exists {
		return flow.Progress{}
	}
	progress, _ := flow.ReadProgress(ctx, nc, s.names(), kind)
	return progress
}

func laneOf(j *record) string {
	if j.Input.Route == nil {
		return ""
	}
	return flow.LaneOf(j.Input.Route.Header)
}
