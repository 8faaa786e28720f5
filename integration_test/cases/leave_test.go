package cases_test

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/pubsub/groupstate"
	"github.com/catga/catga-go/internal/wire"
)

// pageView is the kind that has a backlog, and settlement the one that runs while nodes leave.
type (
	pageView   struct{}
	settlement struct{ Takes time.Duration }
)

func (pageView) Kind() string   { return "page.view" }
func (settlement) Kind() string { return "settlement" }

const settlements = 6

// drainingGroup is a consumer group with two subscriptions, whose settlements last until after their node has begun to leave.
type drainingGroup struct {
	*clustertest.Cluster
	t       *testing.T
	client  *cluster.Node
	started atomic.Int32
}

func runDrainingGroup(t *testing.T, test func(*drainingGroup)) {
	clustertest.FakeTime(t, func(t *testing.T) {
		g := &drainingGroup{Cluster: clustertest.New(t), t: t}
		g.client = g.Node("client", nil)
		test(g)
	})
}

func (g *drainingGroup) settle(n *cluster.Node) func(context.Context, *cluster.Msg[settlement]) error {
	return func(_ context.Context, m *cluster.Msg[settlement]) error {
		g.started.Add(1)
		if m.Body.Takes > 0 {
			<-n.Leaving()
			time.Sleep(m.Body.Takes) // The successor takes over in the meantime.
		}
		return nil
	}
}

func ignorePageView(context.Context, *cluster.Msg[pageView]) error { return nil }

func (g *drainingGroup) subscribeToViews(n *cluster.Node) {
	cluster.Subscribe(n, "billing", ignorePageView)
}

func (g *drainingGroup) subscribeToBoth(n *cluster.Node) {
	g.subscribeToViews(n)
	cluster.Subscribe(n, "billing", g.settle(n))
}

// join returns once the group has a dispatcher.
func (g *drainingGroup) join(id string, register func(*cluster.Node)) *cluster.Node {
	n := g.Node(id, register)
	time.Sleep(time.Second) // The time is fake.
	return n
}

func (g *drainingGroup) addPausedBacklog(thousands int) {
	check(g.t, g.client.PauseKind(g.t.Context(), "billing.on.page.view"))
	time.Sleep(time.Second) // The workers learn of the pause.
	for range thousands {
		check(g.t, g.client.SendBatch(g.t.Context(), cluster.Subscribers(), slices.Repeat([]cluster.Message{pageView{}}, 1000)))
	}
}

// startSettlements starts events with and without a key, which last for the given times in turn.
func (g *drainingGroup) startSettlements(takes ...time.Duration) {
	for i := range settlements {
		var options []cluster.SendOption
		if i >= settlements/2 {
			options = append(options, cluster.OrderingKey(fmt.Sprint("account-", i)))
		}
		check(g.t, g.client.Publish(g.t.Context(), settlement{takes[i%len(takes)]}, options...))
	}
	natstest.Eventually(g.t, "the settlements start", func() bool { return g.started.Load() == settlements })
}

func (g *drainingGroup) loadCheckpoint() *groupstate.Checkpoint {
	js, err := jetstream.New(g.client.Conn())
	check(g.t, err)
	c, err := groupstate.Store{JS: js, Names: wire.Cluster("test")}.Load(g.t.Context(), wire.ReaderOf("billing", ""))
	check(g.t, err)
	return c
}

func (g *drainingGroup) leaveInBackground(n *cluster.Node) <-chan error {
	left := make(chan error, 1)
	go func() { left <- n.Leave(g.t.Context()) }()
	return left
}

// wantNoRepeats sends one more settlement, and checks that nothing else starts with it.
func (g *drainingGroup) wantNoRepeats() {
	g.t.Helper()
	g.SetLatency(0)
	check(g.t, g.client.Publish(g.t.Context(), settlement{}))
	natstest.Eventually(g.t, "the group resumes", func() bool { return g.started.Load() > settlements })

	time.Sleep(3 * time.Second) // A repeat would start by now.
	if repeats := g.started.Load() - settlements - 1; repeats != 0 {
		g.t.Errorf("%d finished events ran again, want none", repeats)
	}
}

func TestLeaveDoesNotWaitForASuccessorsBacklog(t *testing.T) {
	natstest.Heavy(t)
	for _, fate := range []string{"stays", "crashes"} {
		t.Run("the successor "+fate, func(t *testing.T) {
			runDrainingGroup(t, func(g *drainingGroup) {
				first := g.join("first", g.subscribeToBoth)
				g.addPausedBacklog(40)
				g.startSettlements(4 * time.Second)
				g.join("second", g.subscribeToBoth)

				g.SetLatency(150 * time.Millisecond) // The successor reads for at least 12 s.
				left := g.leaveInBackground(first)
				<-first.Leaving()
				time.Sleep(3500 * time.Millisecond) // It has claimed the checkpoint by now.
				term := g.loadCheckpoint().Term
				check(g.t, g.client.Publish(g.t.Context(), settlement{}), <-left)

				if g.started.Load() > settlements {
					g.t.Fatal("Leave returned after the successor had read its backlog, want before")
				}
				if got := g.loadCheckpoint().Term; got != term {
					g.t.Errorf("the term is %d, want %d: the successor has restarted its read", got, term)
				}

				g.SetLatency(0)
				if fate == "crashes" {
					g.Kill("second")
					g.join("third", g.subscribeToBoth)
				}
				natstest.Eventually(g.t, "the new event starts", func() bool { return g.started.Load() > settlements })
				g.started.Add(-1)
				g.wantNoRepeats()
			})
		})
	}
}

// The successor lacks the subscription, which is therefore absent once its last node has left.
func TestLeaveCheckpointsAnAbsentSubscription(t *testing.T) {
	natstest.Heavy(t)
	runDrainingGroup(t, func(g *drainingGroup) {
		first := g.join("first", g.subscribeToBoth)
		g.join("viewer", g.subscribeToViews)
		g.startSettlements(time.Second)

		check(g.t, first.Leave(g.t.Context()))
		g.Kill("viewer")

		g.join("second", g.subscribeToBoth)
		g.wantNoRepeats()
	})
}

// Half of the events finish while only a leaving node has the subscription, and the others after a new one has joined.
func TestReplacingTheLastNodeOfASubscriptionRepeatsNoEvent(t *testing.T) {
	natstest.Heavy(t)
	runDrainingGroup(t, func(g *drainingGroup) {
		first := g.join("first", g.subscribeToBoth)
		g.join("viewer", g.subscribeToViews)
		g.startSettlements(time.Second, 5*time.Second)

		left := g.leaveInBackground(first)
		time.Sleep(3 * time.Second) // The short events finish.
		g.join("second", g.subscribeToBoth)
		check(g.t, <-left)

		g.wantNoRepeats()
	})
}

// A subscription returns with an older event of each running key, so the running events are no longer the heads.
func TestLeaveCheckpointsOvertakenEvents(t *testing.T) {
	natstest.Heavy(t)
	runDrainingGroup(t, func(g *drainingGroup) {
		subscribeToSettlements := func(n *cluster.Node) { cluster.Subscribe(n, "billing", g.settle(n)) }
		first := g.join("first", subscribeToSettlements)
		check(g.t, g.join("viewer", g.subscribeToViews).Leave(g.t.Context()))
		for i := range settlements {
			check(g.t, g.client.Publish(g.t.Context(), pageView{}, cluster.OrderingKey(fmt.Sprint("account-", i))))
		}
		g.startSettlements(time.Second)
		second := g.join("second", g.subscribeToBoth)

		left := g.leaveInBackground(second) // No dispatcher remains to record the results.
		check(g.t, first.Leave(g.t.Context()), <-left)

		g.join("third", g.subscribeToBoth)
		g.wantNoRepeats()
	})
}

func TestGroupThatStopsTogetherRepeatsNoEvent(t *testing.T) {
	natstest.Heavy(t)
	for _, gap := range []time.Duration{0, 900 * time.Millisecond} {
		t.Run(fmt.Sprint(gap, " apart"), func(t *testing.T) {
			runDrainingGroup(t, func(g *drainingGroup) {
				nodes := []*cluster.Node{
					g.join("a", g.subscribeToBoth), g.join("b", g.subscribeToBoth), g.join("c", g.subscribeToViews),
				}
				g.addPausedBacklog(15)
				g.startSettlements(time.Second, 2*time.Second)

				g.SetLatency(50 * time.Millisecond)
				var results []<-chan error
				for _, n := range nodes {
					results = append(results, g.leaveInBackground(n))
					time.Sleep(gap) // The next node takes over, and stops before it has caught up.
				}
				for _, left := range results {
					check(g.t, <-left)
				}

				g.SetLatency(0)
				g.join("d", g.subscribeToBoth)
				g.wantNoRepeats()
			})
		})
	}
}

func TestPausedBacklogOfKeysOrLanesDoesNotFailLeave(t *testing.T) {
	natstest.Heavy(t)
	pauseHotLane := cluster.PerLane(func(lane string) cluster.LaneLimit { return cluster.LaneLimit{Paused: lane == "hot"} })
	toLane := func(lane string) cluster.Target { return cluster.Lane(lane) }

	for name, c := range map[string]struct {
		backlog cluster.Target
		waiting cluster.Message
		options []cluster.HandleOption
		to      func(name string) cluster.Target
	}{
		"keys":  {cluster.Key("hot"), pageView{}, nil, cluster.Key},
		"lanes": {cluster.Lane("hot"), settlement{}, []cluster.HandleOption{pauseHotLane}, toLane},
	} {
		t.Run(name, func(t *testing.T) {
			runDrainingGroup(t, func(g *drainingGroup) {
				ctx := g.t.Context()
				register := func(n *cluster.Node) {
					cluster.Handle(n, ignorePageView)
					cluster.Handle(n, g.settle(n), append(c.options, cluster.Concurrency(64))...)
				}
				first := g.join("first", register)

				check(g.t, g.client.PauseKind(ctx, "page.view"))
				time.Sleep(time.Second) // The dispatcher learns of the pause.
				for range 10 {
					check(g.t, g.client.SendBatch(ctx, c.backlog, slices.Repeat([]cluster.Message{c.waiting}, 1000)))
				}

				const running = 32 // enough to reach the partition of the backlog
				for i := range running {
					check(g.t, g.client.Send(ctx, c.to(fmt.Sprint("account-", i)), settlement{2 * time.Second}))
				}
				natstest.Eventually(g.t, "the settlements start", func() bool { return g.started.Load() == running })

				g.SetLatency(50 * time.Millisecond)
				left := g.leaveInBackground(first)
				g.Node("second", register)
				check(g.t, <-left)

				g.SetLatency(0)
				g.Kill("second")
				g.join("third", register)
				time.Sleep(5 * time.Second) // A repeat would start by now.
				if repeats := g.started.Load() - running; repeats != 0 {
					g.t.Errorf("%d finished messages ran again, want none", repeats)
				}
			})
		})
	}
}
