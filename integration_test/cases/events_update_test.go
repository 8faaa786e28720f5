package cases_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
)

// The tests in this file cover groups whose nodes run different versions, as in a rolling update.

func TestTheStrictestLimitAppliesUntilItsNodeLeaves(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		started := make(chan time.Time, 8)
		join := func(id string, opts ...cluster.HandleOption) *cluster.Node {
			return c.Node(id, func(n *cluster.Node) {
				cluster.Subscribe(n, "billing", func(context.Context, *cluster.Msg[paid]) error {
					started <- time.Now()
					return nil
				}, opts...)
			})
		}
		strict, unlimited := join("billing-1", cluster.RateLimit(2, time.Second)), join("billing-2")
		measure := func() time.Duration {
			check(t, unlimited.SendBatch(t.Context(), cluster.Subscribers(), slices.Repeat([]cluster.Message{paid{}}, cap(started))))
			first := <-started
			for range cap(started) - 1 {
				<-started
			}
			return time.Since(first)
		}
		if took := measure(); took < 3400*time.Millisecond {
			natstest.Violationf(t, "8 events started within %v at a rate of 2 per second", took)
		}
		check(t, strict.Leave(t.Context()))
		if took := measure(); took > time.Second {
			t.Errorf("8 events took %v without a limit", took)
		}
	})
}

// The node that dispatches lacks the subscription, so each crash takes the subscription's last node.
func TestAPoisonEventOfANewSubscriptionBecomesADeadLetter(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		old := c.Node("billing-old", on[paid]("billing"))
		check(t, old.Publish(t.Context(), paid{N: 1}))
		expectEvents[paid](t, c, "billing 1")
		check(t, old.Publish(t.Context(), placed{}))
		for i := 0; len(c.DeadLetters()) == 0; i++ {
			if i > 12 {
				t.Fatal("the event keeps crashing nodes")
			}
			id, joined := fmt.Sprint("billing-", i), make(chan struct{})
			c.Node(id, func(n *cluster.Node) {
				cluster.Subscribe(n, "billing", func(context.Context, *cluster.Msg[placed]) error {
					<-joined
					c.Kill(id)
					return nil
				}, cluster.FromBeginning())
			})
			close(joined)
			c.Settle()
		}
	})
}
