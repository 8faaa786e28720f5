package clustertest

import (
	"context"
	"errors"
	"fmt"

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
		if n, _, err := flow.CountUnfinished(ctx, c.nc, names, kind); err != nil {
			return "", err
		} else if n > 0 {
			return fmt.Sprintf("%d messages of %s are waiting for a lane's turn or for a rate limit", n, kind), nil
		}
	}
	return "", nil
}
