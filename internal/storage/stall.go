package storage

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/read"
)

// A NATS server that has reached its storage limit ignores the leaders of all streams, so its replicas are frozen. It
// gives up the leadership of a stream at the first write, but it keeps leading its consumers, which then deliver nothing
// new. It does not stand for election while it is full, so one step-down ends the stall.

// ReplaceFrozenLeader makes the leader of a consumer step down if its replica of the stream is frozen, and logs the
// outcome. Call it periodically, because it does not retry. On a single server, it makes no request.
func ReplaceFrozenLeader(ctx context.Context, js jetstream.JetStream, log *slog.Logger, stream, consumer string) {
	nc := js.Conn()
	ctx, cancel := context.WithTimeout(ctx, 4*natsio.RequestTimeout) // The stream's leader may be awaited in vain first.
	defer cancel()
	group, err := read.FindFrozenLeader(ctx, js, stream, consumer)
	if err != nil || group == nil {
		return
	}
	err = errors.New("the consumer has no other replica")
	if len(group.Replicas) > 0 {
		err = requestStepDown(ctx, nc, access.StepDown(stream, consumer))
	}
	log = log.With("server", group.Leader, "stream", stream, "consumer", consumer)
	if err != nil {
		log.Warn("cannot move a consumer off a NATS server that has stopped replicating; check its storage limit and its network", "err", err)
		return
	}
	log.Warn("moved a consumer off a NATS server that has stopped replicating; check its storage limit and its network")
}

func requestStepDown(ctx context.Context, nc *nats.Conn, subject string) error {
	if !access.Allows(ctx, nc, subject) {
		return fmt.Errorf("%w: allow the NATS user to publish to %s", natsio.ErrDenied, subject)
	}
	return access.ExplainTimeout(nc, natsio.RequestAPI(ctx, nc, subject, nil, nil), subject)
}
