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

// limitState tracks the updates of a work queue's limit.
type limitState struct {
	applied  int // what this node has last found or stored; 0 until the first tick
	updating bool
}

// followClusterLimit updates the consumer in the background if its limit has changed.
func (p *puller) followClusterLimit() {
	if p.runner == nil || p.leaving || p.limit.updating {
		return
	}
	if p.limit.applied == 0 {
		atJoin, _ := p.q.limitsAtJoin.Load(p.name())
		p.limit.applied, _ = atJoin.(int)
	}
	want := p.inFlightLimit()
	if want == p.limit.applied {
		return
	}
	p.limit.updating = true
	p.runInBackground(func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
		defer cancel()
		info, err := p.fetchInfo(ctx)
		if err != nil || info.Config.MaxAckPending == want {
			return err
		}
		return p.createWithLimit(ctx, want)
	}, func(err error) {
		p.limit.updating = false
		p.limit.applied = want
		if err != nil { // The write may have been stored, so the next tick must look again.
			p.limit.applied = -1
		}
	})
}
