package cases_test

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
)

func TestDeadLettersOfAKeyAreReplayedInOrder(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		const count, kind = 50, "billing.on.order.placed"
		var fixed atomic.Bool
		c := clustertest.New(t)
		n := c.Node("n", func(n *cluster.Node) {
			cluster.Subscribe(n, "billing", func(context.Context, *cluster.Msg[placed]) error {
				if fixed.Load() {
					return nil
				}
				return cluster.Permanent(errors.New("the database is down"))
			})
		})
		for i := range count {
			check(t, n.Publish(t.Context(), placed{N: i}, cluster.OrderingKey("a")))
		}
		c.Settle()
		fixed.Store(true)
		check(t, n.Pause(kind))
		_, err := n.DeadLetters().ReplayAll(t.Context(), cluster.DeadFilter{Kind: kind})
		check(t, errors.Join(err, n.Resume(kind)))
		c.Settle()
		var got []int
		for _, r := range clustertest.Handled[placed](c) {
			got = append(got, r.Body.N)
		}
		if len(got) != count || !slices.IsSorted(got) {
			t.Errorf("handled %v, want %d ascending numbers", got, count)
		}
	})
}

func TestAReplayedEventWaitsForItsSubscription(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		operator := c.Node("operator", nil)
		n := c.Node("n", func(n *cluster.Node) {
			cluster.Subscribe(n, "billing", func(context.Context, *cluster.Msg[placed]) error {
				return cluster.Permanent(errors.New("the database is down"))
			})
		})
		check(t, n.Publish(t.Context(), placed{N: 1}, cluster.OrderingKey("a")))
		c.Settle()
		letter := c.DeadLetters()[0]
		check(t, errors.Join(n.Leave(t.Context()), operator.Unsubscribe(t.Context(), "billing", "order.placed")))
		check(t, operator.DeadLetters().Replay(t.Context(), letter.Seq))
		c.Node("n", on[placed]("billing"))
		expectEvents[placed](t, c, "billing 1")
	})
}

// The new subscription has an older event of the key whose event is running.
func TestANewSubscriptionRepeatsNoRunningEvent(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		var runs atomic.Int32
		release := make(chan struct{})
		c := clustertest.New(t)
		n := c.Node("old", func(n *cluster.Node) {
			cluster.Subscribe(n, "billing", func(context.Context, *cluster.Msg[paid]) error {
				runs.Add(1)
				<-release
				return nil
			}, cluster.ClusterLimit(1))
		})
		check(t, n.Publish(t.Context(), placed{N: 1}, cluster.OrderingKey("a")))
		check(t, n.Publish(t.Context(), paid{N: 2}, cluster.OrderingKey("a")))
		check(t, n.Publish(t.Context(), paid{N: 3}, cluster.OrderingKey("b")))
		time.Sleep(time.Second) // Event 2 starts.
		c.Node("new", on[placed]("billing", cluster.FromBeginning()))
		time.Sleep(time.Second) // The dispatcher restarts.
		c.Node("newer", func(n *cluster.Node) { n.SubscribeRaw("billing", "refund.*", accept[cluster.Raw]) })
		time.Sleep(time.Second) // It restarts again.
		if runs.Load() != 1 {
			t.Errorf("%d handlers are running with a limit of 1", runs.Load())
		}
		close(release)
		expectEvents[placed](t, c, "billing 1")
		expectEvents[paid](t, c, "billing 2", "billing 3")
	})
}
