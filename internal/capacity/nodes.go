package capacity

import (
	"context"
	"fmt"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio/access"
)

// These are the tested sizes of a cluster, and what three servers need together for a hundred idle nodes with handlers.
const (
	TestedNodes            = 150
	TestedNodesWithoutMail = 300
	CoresPerHundredNodes   = 0.5
	MiBPerHundredNodes     = 700
)

// DefaultConsumerLimit is the default_max_consumers of nats-server, which applies unless a stream or its account has a limit.
// A client cannot see whether a server has another value.
const DefaultConsumerLimit = 1000

// ReadConsumerLimit returns how many consumers the account allows for a stream with a number of replicas. It returns 0 if the
// account has no limit, or if the NATS user may not ask.
func ReadConsumerLimit(ctx context.Context, nc *nats.Conn, replicas int) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	js, err := jetstream.New(nc)
	if err != nil || !access.MayPublish(ctx, nc, "$JS.API.INFO") {
		return 0, err
	}

	account, err := js.AccountInfo(ctx)
	if err != nil {
		return 0, err
	}
	tier := account.Tiers[fmt.Sprint("R", replicas)]
	return max(account.Limits.MaxConsumers, tier.Limits.MaxConsumers, 0), nil
}
