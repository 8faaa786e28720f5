package recovery

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
)

// killWatchTime outlasts an election and a lease.
const killWatchTime = 20 * time.Second

// measureKill kills the server that renews the leases, and returns how many terms of the clients have ended.
func (c scenario) measureKill(ctx context.Context) (int64, error) {
	f := &fleet{scenario: c}
	defer f.close()
	if err := startSystem(ctx, f); err != nil {
		return 0, err
	}
	natsio.Sleep(ctx, calmTime)

	js, err := jetstream.New(f.observer.Conn())
	if err != nil {
		return 0, err
	}
	members, err := read.CurrentInfo(ctx, js, wire.Cluster(clusterName).Stream(wire.Members))
	if err != nil {
		return 0, err
	}
	leader := slices.Index([]string{"n0", "n1", "n2"}, members.Cluster.Leader)

	before, errBefore := sumCounters(f.clients)
	f.servers[leader].Kill()
	natsio.Sleep(ctx, killWatchTime)
	after, errAfter := sumCounters(f.clients)

	ended := (after.Terms - after.Holders) - (before.Terms - before.Holders)
	return ended, errors.Join(errBefore, errAfter, ctx.Err())
}
