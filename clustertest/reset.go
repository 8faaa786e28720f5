package clustertest

import (
	"context"
	"errors"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/wire"
)

// Reset gives the next test case a clean slate without restarting the nodes. It waits for the SQL outbox and for running
// handlers. It discards all queued and delayed messages, unhandled events, jobs and dead letters, and empties the SQL
// inbox, so that every ID can be used again. [Sent], [Handled], [Failed] and the assertions then start from nothing.
//
// Schedules, pauses, state stores and the logs of topics and events stay. For a test that shares nothing with others,
// call [New]. At least one node must be connected.
func (c *Cluster) Reset() {
	c.t.Helper()
	living := c.liveNodes()
	if len(living) == 0 {
		c.t.Fatal("clustertest: Reset needs a connected node: start one with Node, or call Heal")
	}
	// A handler that is still running can leave new work behind, so this ends only after a round without activity.
	c.waitUntilIdle(func(ctx context.Context) (string, uint64, error) {
		if err := c.discardWork(ctx, living[0].Node); err != nil {
			return "", 0, err
		}
		found, _, err := c.pendingWork(ctx)
		if found == "" && err == nil && c.recorder.forgetMessages() {
			found = "new messages keep arriving during Reset"
		}
		return found, 0, err
	})
	for _, db := range c.listDatabases() {
		for more := true; more; {
			var err error
			if more, err = db.ClearInbox(c.t.Context()); err != nil {
				c.t.Fatal("clustertest: empty the SQL inbox:", err)
			}
		}
	}
	c.clock.closeWindows()
	c.recorder.recordEvent("the cluster is reset")
}

// discardWork removes the jobs before their messages, because dropping the message of a job would run its undos.
func (c *Cluster) discardWork(ctx context.Context, n *cluster.Node) error {
	for _, name := range []wire.Stream{wire.Jobs, wire.Waits, wire.Dead} {
		stream, err := c.js.Stream(ctx, names.Stream(name))
		if err == nil {
			err = stream.Purge(ctx)
		}
		if err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
			return err
		}
	}
	filters := []cluster.QueuedFilter{{All: true}}
	for _, other := range c.liveNodes() {
		for _, kind := range other.Stats() {
			if _, _, isSubscription := wire.ParseSubscriptionKind(kind.Kind); isSubscription {
				filters = append(filters, cluster.QueuedFilter{Kind: kind.Kind}) // Events are searched only on request.
			}
		}
	}
	for _, f := range filters {
		if _, err := n.Queued().DropAll(ctx, f); err != nil {
			return err
		}
	}
	return nil
}
