package main

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natsio/access"
)

// leaderTimeout is how long a server has to show that it reaches the leader of JetStream.
const leaderTimeout = time.Second

// preferQuorum replaces a connection to a server that is cut off from its cluster, if another of the URLs is not. Otherwise
// the output of a command would depend on the server that it happens to reach.
func preferQuorum(ctx context.Context, nc *nats.Conn, urls string, opts []nats.Option) *nats.Conn {
	all := strings.Split(urls, ",")
	if len(all) < 2 || nc.ConnectedClusterName() == "" || !isCutOff(ctx, nc) {
		return nc
	}
	for i := range all {
		// The rotated list keeps the other servers as fallbacks.
		rotated := strings.Join(slices.Concat(all[i:], all[:i]), ",")
		other, err := cluster.Dial(ctx, rotated, append(slices.Clone(opts), nats.DontRandomize())...)
		if err != nil {
			break
		}
		if other.ConnectedServerId() != nc.ConnectedServerId() && !isCutOff(ctx, other) {
			nc.Close()
			return other
		}
		other.Close()
	}
	return nc
}

// isCutOff reports whether the server of nc reaches no leader of JetStream. It returns false if the user may not ask.
func isCutOff(ctx context.Context, nc *nats.Conn) bool {
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	js, err := jetstream.New(nc)
	if err != nil || !access.Allows(ctx, nc, "$JS.API.INFO") {
		return false
	}
	_, err = js.AccountInfo(ctx)
	refusal, isRefused := errors.AsType[*jetstream.APIError](err)
	const clusterUnavailable = 10008
	return errors.Is(err, context.DeadlineExceeded) || isRefused && refusal.ErrorCode == clusterUnavailable
}
