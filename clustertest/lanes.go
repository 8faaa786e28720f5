package clustertest

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/policy/flow"
	"github.com/catga/catga-go/internal/wire"
)

// pendingInLanes describes one of the handled kinds that has unfinished messages in its lanes, or returns "". A worker
// stores a retry before it reports the message as finished, so the retry is in LATER by then.
func (c *Cluster) pendingInLanes(ctx context.Context, handled map[string]bool) (found string, err error) {
	info, err := read.Info(ctx, c.js, names.Stream(wire.Lanes), names.Subject(wire.LaneQueue, ">"))
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	for subject := range info.State.Subjects {
		_, kind := names.ParseSubject(subject)
		if !handled[kind] {
			continue
		}
		if found, err := c.pendingInLanesOf(ctx, kind); found != "" || err != nil {
			return found, err
		}
	}
	return "", nil
}

// resumeDelay is how long a dispatcher needs to notice and to record that a test has ended the pause of a lane.
const resumeDelay = 1500 * time.Millisecond

// pendingInLanesOf is pendingInLanes for one kind. The messages of paused lanes are not pending.
func (c *Cluster) pendingInLanesOf(ctx context.Context, kind string) (found string, err error) {
	n, _, err := flow.CountUnfinished(ctx, c.nc, names, kind)
	if n == 0 || err != nil {
		return "", err
	}
	progress, err := flow.ReadProgress(ctx, c.nc, names, kind)
	if err != nil {
		return "", err
	}
	if n > progress.PausedMessages {
		return fmt.Sprintf("%d messages of %s are waiting for a lane's turn or for a rate limit", n-progress.PausedMessages, kind), nil
	}
	if since := c.advancingSince.Load(); since != nil && time.Since(*since) < resumeDelay+time.Duration(c.latency.Load()) {
		return "a lane of " + kind + " may no longer be paused", nil
	}
	return "", nil
}
