package cases_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
)

func TestAStuckKeyDelaysNothingElse(t *testing.T) {
	natstest.Scenario(t)
	const backlog = 8000 // The test does not run in parallel, because it needs the processor.
	c := clustertest.New(t)
	var fixed atomic.Bool
	var others, drained, disordered atomic.Int64
	billing := func(n *cluster.Node) {
		cluster.Subscribe(n, "billing", func(_ context.Context, m *cluster.Msg[placed]) error {
			switch {
			case m.Key != "stuck":
				others.Add(1)
			case !fixed.Load():
				return errors.New("this customer's data is broken")
			case drained.Add(1) != int64(m.Body.N):
				disordered.Add(1)
			}
			return nil
		}, cluster.Retry(cluster.RetryPolicy{Retries: cluster.Forever, Min: 50 * time.Millisecond, Max: 50 * time.Millisecond}))
	}
	first := c.Node("billing-1", billing)
	paused := c.Node("mail-1", on[placed]("mail"))
	check(t, paused.Pause("mail.on.order.placed"))
	stuck := make([]cluster.Message, backlog)
	for i := range stuck {
		stuck[i] = placed{N: i + 1}
	}
	check(t, paused.SendBatch(t.Context(), cluster.Subscribers(), stuck, cluster.OrderingKey("stuck")))
	publishOthers := func(total int64) {
		t.Helper()
		for i := range 16 {
			check(t, paused.Publish(t.Context(), placed{}, cluster.OrderingKey(fmt.Sprint("key-", i))))
			check(t, paused.Publish(t.Context(), placed{}))
		}
		natstest.Eventually(t, "the other keys are handled", func() bool { return others.Load() >= total })
	}
	publishOthers(32)
	c.Node("billing-2", billing)
	check(t, first.Leave(t.Context()))
	publishOthers(64)

	natstest.Eventually(t, "the lags are exact", func() bool {
		return subscription(t, paused, "billing.on.order.placed").Lag == backlog &&
			subscription(t, paused, "mail.on.order.placed").Lag == backlog+64
	})
	for _, name := range []string{"work", "keys", "later"} {
		s, err := paused.Streams().Get(t.Context(), name)
		if check(t, err); s.Bytes > 16<<10 {
			t.Errorf("the groups take %d bytes of the shared stream %s", s.Bytes, name)
		}
	}
	fixed.Store(true)
	natstest.Eventually(t, "the key moves again", func() bool { return drained.Load() > 500 })
	check(t, paused.SkipGroup(t.Context(), "billing", time.Time{}))
	if c.Settle(); disordered.Load() > 0 || others.Load() != 64 {
		natstest.Violationf(t, "%d events of the key were out of order, and %d of 64 others ran", disordered.Load(), others.Load())
	}
}

func TestAPausedSubscriptionDoesNotStallItsGroup(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		c := clustertest.New(t)
		n := c.Node("billing-1", func(n *cluster.Node) { on[placed]("billing")(n); on[paid]("billing")(n) })
		check(t, n.PauseKind(t.Context(), "billing.on.order.placed"))
		check(t, n.SendBatch(t.Context(), cluster.Subscribers(), slices.Repeat([]cluster.Message{placed{}}, 2500)))
		check(t, n.Publish(t.Context(), paid{N: 1}))
		expectEvents[paid](t, c, "billing 1")
		expectEvents[placed](t, c)
		check(t, n.ResumeKind(t.Context(), "billing.on.order.placed"))
		if c.Settle(); len(clustertest.Handled[placed](c)) != 2500 {
			natstest.Violationf(t, "%d of 2500 events were handled", len(clustertest.Handled[placed](c)))
		}
	})
}

func TestClusterLimitCountsTheWholeGroup(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	c := clustertest.New(t)
	var running, excess atomic.Int64
	billing := func(n *cluster.Node) {
		cluster.Subscribe(n, "billing", func(context.Context, *cluster.Msg[placed]) error {
			defer running.Add(-1)
			if running.Add(1) > 2 {
				excess.Add(1)
			}
			time.Sleep(2 * time.Millisecond) // The handlers must overlap.
			return nil
		}, cluster.ClusterLimit(2))
	}
	n := c.Node("billing-1", billing)
	c.Node("billing-2", billing)
	// A node that is not ready for its first event gets no other for 50 ms, which is longer than one batch takes.
	natstest.Eventually(t, "both nodes have handled events", func() bool {
		check(t, n.SendBatch(t.Context(), cluster.Subscribers(), slices.Repeat([]cluster.Message{placed{}}, 40)))
		c.Settle()
		nodes := map[string]bool{}
		for _, r := range clustertest.Handled[placed](c) {
			nodes[r.Node] = true
		}
		return len(nodes) == 2
	})
	if excess.Load() > 0 {
		t.Errorf("%d runs exceeded the limit", excess.Load())
	}
}

// The dispatcher leaves while an event is running on its node. Its successor waits for that run and does not repeat it.
func TestATakeoverKeepsTheOrder(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	c := clustertest.New(t)
	started, release := make(chan struct{}), make(chan struct{})
	var order []int // The key orders the writes.
	billing := func(n *cluster.Node) {
		cluster.Subscribe(n, "billing", func(_ context.Context, m *cluster.Msg[placed]) error {
			if m.Key == "a" && m.Body.N == 1 {
				started <- struct{}{}
				<-release
			}
			if m.Key == "a" {
				order = append(order, m.Body.N)
			}
			return nil
		})
	}
	first := c.Node("billing-1", billing)
	check(t, first.SendBatch(t.Context(), cluster.Subscribers(), []cluster.Message{placed{N: 1}, placed{N: 2}}, cluster.OrderingKey("a")))
	<-started
	second := c.Node("billing-2", billing)
	left := make(chan error)
	go func() { left <- first.Leave(t.Context()) }()
	<-first.Leaving()
	natstest.Eventually(t, "the successor dispatches", func() bool {
		check(t, second.Publish(t.Context(), placed{}))
		return slices.ContainsFunc(clustertest.Handled[placed](c), func(r clustertest.Run[placed]) bool { return r.Node == "billing-2" })
	})
	close(release)
	check(t, <-left)
	if c.Settle(); !slices.Equal(order, []int{1, 2}) {
		natstest.Violationf(t, "the key ran as %v", order)
	}
}

// The only node of a group leaves while an event is running, so no dispatcher sees the result.
func TestTheLastNodeRecordsItsResults(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	c := clustertest.New(t)
	shop, started := c.Node("shop-1", nil), make(chan struct{})
	n := c.Node("billing-1", func(n *cluster.Node) {
		cluster.Subscribe(n, "billing", func(context.Context, *cluster.Msg[placed]) error {
			close(started)
			<-n.Leaving()
			time.Sleep(200 * time.Millisecond) // The dispatcher must stop first.
			return nil
		})
	})
	check(t, shop.Publish(t.Context(), placed{N: 1}))
	<-started
	check(t, n.Leave(t.Context()))
	if s := subscription(t, shop, "billing.on.order.placed"); s.Lag != 0 || s.Nodes != 0 {
		t.Errorf("after the shutdown: %+v", s)
	}
	c.Node("billing-1", on[placed]("billing"))
	expectEvents[placed](t, c, "billing 1")
}

// An event crashes the dispatcher's own node before any periodic checkpoint can record it.
func TestAPoisonEventBecomesADeadLetter(t *testing.T) {
	natstest.Heavy(t)
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		shop := c.Node("shop-1", nil)
		check(t, shop.SendBatch(t.Context(), cluster.Subscribers(), []cluster.Message{placed{N: 1}, placed{N: 2}}, cluster.OrderingKey("a")))
		for i := 0; len(clustertest.Handled[placed](c)) == 0; i++ {
			if i > 12 {
				t.Fatal("the event keeps crashing nodes")
			}
			id, joined := fmt.Sprint("billing-", i), make(chan struct{})
			c.Node(id, func(n *cluster.Node) {
				cluster.Subscribe(n, "billing", func(_ context.Context, m *cluster.Msg[placed]) error {
					if m.Body.N == 1 {
						<-joined
						c.Kill(id)
					}
					return nil
				}, cluster.FromBeginning())
			})
			close(joined)
			c.Settle()
		}
		if dead := c.DeadLetters(); len(dead) != 1 || dead[0].Key != "a" {
			t.Errorf("dead letters: %+v", dead)
		}
	})
}
