package natsconn

import (
	"context"

	"github.com/nats-io/nats.go"
)

// SeekQuorum makes one search of [FollowQuorum] for a node that stays stalled.
func SeekQuorum(ctx context.Context, nc *nats.Conn, stream string) {
	nc.Opts.CustomDialer.(*dialer).seekQuorum(ctx, nc, stream, func() bool { return true })
}
