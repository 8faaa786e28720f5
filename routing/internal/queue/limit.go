package queue

import (
	"cmp"
	"context"

	"github.com/catga/catga-go/internal/natsio"
)

// The server enforces the ClusterLimit of a work queue as the MaxAckPending of its consumer. The strictest limit among
// the live nodes applies, so every node updates the consumer whenever that limit changes in its view. The views
// converge, and with them the writes.

// clusterLimit returns the ClusterLimit that applies to the consumer now, or 0 if there is none.
func (c *consumer) clusterLimit() int {
	if c.runner == nil {
		return 0
	}
	return c.runner.Limit().Stricter(c.q.Limit(c.runner.Name)).Concurrency
}

// inFlightLimit returns the MaxAckPending that the consumer should have now.
func (c *consumer) inFlightLimit() int { return cmp.Or(c.clusterLimit(), c.config.MaxAckPending) }

// createAtJoin is createOrUpdate for a joining node. It never raises the limit of a work queue, because the node does not
// know the others yet.
func (c *consumer) createAtJoin(ctx context.Context) error {
	if c.runner == nil {
		return c.createOrUpdate(ctx)
	}
	limit := c.inFlightLimit()
	before, err := c.fetchInfo(ctx)
	if err == nil && before.Config.MaxAckPending > 0 {
		limit = min(limit, before.Config.MaxAckPending)
	}
	c.q.limitsAtJoin.Store(c.name(), limit)
	if err == nil && c.isConfiguredAs(before.Config, limit) {
		return nil // An update is a replicated write, which every joining node would repeat for every kind.
	}
	return c.createWithLimit(ctx, limit)
}

// limitFollower keeps the MaxAckPending of a work queue at its ClusterLimit, with one update at a time.
type limitFollower struct {
	applied  int // what this node has last found or stored; 0 until the first tick
	updating bool
}

// follow updates the consumer in the background if its limit has changed.
func (f *limitFollower) follow(c *consumer, b *background) {
	if c.runner == nil || f.updating {
		return
	}

	if f.applied == 0 {
		atJoin, _ := c.q.limitsAtJoin.Load(c.name())
		f.applied, _ = atJoin.(int)
	}
	want := c.inFlightLimit()
	if want == f.applied {
		return
	}

	f.updating = true
	b.run(func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
		defer cancel()
		info, err := c.fetchInfo(ctx)
		if err != nil || info.Config.MaxAckPending == want {
			return err
		}
		return c.createWithLimit(ctx, want)
	}, func(err error) {
		f.updating = false
		f.applied = want
		if err != nil { // The write may have been stored, so the next tick must look again.
			f.applied = -1
		}
	})
}
