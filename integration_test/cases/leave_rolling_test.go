package cases_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

// In a cluster, a delivery can be in transit between two servers when its node stops pulling. One node releases such
// deliveries, and a rolling deploy keeps changing which node that is.
func TestRollingDeploysDelayNoLostDeliveryForLong(t *testing.T) {
	natstest.Heavy(t)
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		sender := c.Node("sender", nil)
		startNode := func(id string) *cluster.Node {
			return c.Node(id, func(n *cluster.Node) {
				cluster.Handle(n, func(_ context.Context, m *cluster.Msg[note]) error {
					if delay := time.Since(m.Sent); delay > 4*time.Second {
						t.Errorf("a message has waited for %v, want at most 4s", delay)
					}
					return nil
				})
			})
		}
		ids := []string{"n0", "n1", "n2", "n3", "n4"}
		nodes := map[string]*cluster.Node{}
		for _, id := range ids {
			nodes[id] = startNode(id)
		}
		c.SetLatency(time.Millisecond)

		for first := range ids { // The responsible node takes each position in the order.
			time.Sleep(10 * time.Second) // The releases of the previous deploy end.
			for _, id := range slices.Concat(ids[first:], ids[:first]) {
				loseDelivery(t, sender)
				check(t, nodes[id].Leave(t.Context()))
				time.Sleep(800 * time.Millisecond) // The next process starts.
				nodes[id] = startNode(id)
			}
		}
		c.Settle()
		if sent, handled := len(clustertest.Sent[note](c)), len(clustertest.Handled[note](c)); handled != sent {
			t.Errorf("%d messages have run %d times", sent, handled)
		}
	})
}

// loseDelivery sends notes until one of them is delivered to a pull request that belongs to no node.
func loseDelivery(t *testing.T, n *cluster.Node) {
	t.Helper()
	inbox, err := n.Conn().SubscribeSync(nats.NewInbox())
	check(t, err)
	names := wire.Cluster(n.Cluster())
	next := "$JS.API.CONSUMER.MSG.NEXT." + names.Stream(wire.Work) + ".w:" + note{}.Kind()
	check(t, n.Conn().PublishRequest(next, inbox.Subject, []byte("1")))

	for {
		check(t, n.Send(t.Context(), cluster.Any(), note{}))
		if _, err := inbox.NextMsg(5 * time.Millisecond); err == nil {
			return
		}
	}
}
