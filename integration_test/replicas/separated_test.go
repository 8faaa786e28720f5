//go:build long

package replicas_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// joinThroughFirst joins through the first server, with a lease that outlasts any election.
func joinThroughFirst(t *testing.T, c *natstest.Cluster, id string) *cluster.Node {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	nc, err := cluster.Dial(ctx, c.URL(), nats.DontRandomize())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)

	node, err := cluster.New(nc, cluster.Config{Cluster: "shop", Node: id, MaxBytes: 64 << 20, Lease: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = node.Close() })

	if err := node.Join(ctx); err != nil {
		t.Fatal(err)
	}
	return node
}

func TestClientLeavesASeparatedServer(t *testing.T) {
	natstest.Slow(t)
	for _, isSilent := range []bool{false, true} {
		t.Run(fmt.Sprint("silent=", isSilent), func(t *testing.T) {
			t.Parallel()
			c := natstest.StartPartitionable(t, 3)
			node := joinThroughFirst(t, c, "early")
			incarnation := node.Self().Incarnation

			defer c.Partition(c.Servers[0], isSilent)()
			joinThroughFirst(t, c, "late")
			natstest.Eventually(t, "the first node works again", func() bool { return node.Check(t.Context()) == nil })

			if got := node.Self().Incarnation; got != incarnation {
				t.Errorf("the incarnation is %d after the move, want %d", got, incarnation)
			}
		})
	}
}

func TestClientStaysWhileNoServerHasAQuorum(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	c := natstest.StartPartitionable(t, 3)
	node := joinThroughFirst(t, c, "a")

	defer c.Partition(c.Servers[0], false)()
	defer c.Partition(c.Servers[1], false)()
	time.Sleep(30 * time.Second) // The client searches several times.

	if got := node.Conn().Stats().Reconnects; got > 0 {
		t.Errorf("the client has reconnected %d times, want 0", got)
	}
}
