package jobs

import (
	"context"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/policy/flow"
	"github.com/catga/catga-go/internal/wire"
)

// laneCheckpoints holds the checkpoints that one call has read, by kind.
type laneCheckpoints map[string]*flow.Progress

// explainLanePause replaces the reason of a job that is queued because its lane is paused.
func (s *store) explainLanePause(ctx context.Context, job Job, j *record, known laneCheckpoints) Job {
	if job.Reason != reasonQueue || j.Input.Route == nil || s.since(j.Changed).Abs() < pauseCheckAge {
		return job
	}
	lane := flow.LaneOf(j.Input.Route.Header)
	if lane == "" { // Most of these kinds have no lanes, so they are not worth a request.
		return job
	}
	if known[j.Kind] == nil {
		known[j.Kind] = new(s.readLaneCheckpoint(ctx, j.Kind))
	}
	if known[j.Kind].IsPaused(flow.HashOf(lane)) {
		job.Reason = reasonPause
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

// keepOnlyLane returns the part of an input that explainLanePause needs.
func keepOnlyLane(in jobrecord.Input) jobrecord.Input {
	if in.Route == nil || flow.LaneOf(in.Route.Header) == "" {
		return jobrecord.Input{}
	}
	return jobrecord.Input{Route: &jobrecord.Route{Header: nats.Header{wire.HeaderLane: {flow.LaneOf(in.Route.Header)}}}}
}
