package cases_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/jobs"
)

// besideSubscribers runs a test once per wildcard, of which the first matches nothing. Its node has no handlers.
func besideSubscribers(t *testing.T, test func(*testing.T, *clustertest.Cluster, *cluster.Node)) {
	natstest.Heavy(t)
	for _, wildcard := range []string{"other.>", "catga.>", ">"} {
		t.Run(wildcard, func(t *testing.T) {
			clustertest.FakeTime(t, func(t *testing.T) {
				c := clustertest.New(t)
				n := c.Node("sender", func(*cluster.Node) {})
				_, err := n.Conn().Subscribe(wildcard, func(*nats.Msg) {})
				check(t, err)
				check(t, n.Conn().Flush())
				test(t, c, n)
			})
		})
	}
}

// startWorker starts a node whose handler reports each message and, if it blocks, never finishes it.
func startWorker(c *clustertest.Cluster, id string, blocks bool) (n *cluster.Node, started chan struct{}) {
	started = make(chan struct{}, 100)
	return c.Node(id, func(n *cluster.Node) {
		cluster.Handle(n, func(ctx context.Context, _ *cluster.Msg[note]) error {
			started <- struct{}{}
			if blocks {
				<-ctx.Done()
			}
			return ctx.Err()
		})
	}), started
}

func expectStart(t *testing.T, started chan struct{}, since time.Time, limit time.Duration) {
	t.Helper()
	select {
	case <-started:
		t.Logf("started after %v", time.Since(since).Round(100*time.Millisecond))
	case <-time.After(limit - time.Since(since)):
		t.Fatalf("the handler has not started within %v", limit)
	}
}

func TestFirstUseBesideASubscriber(t *testing.T) {
	besideSubscribers(t, func(t *testing.T, c *clustertest.Cluster, n *cluster.Node) {
		c.Node("worker", func(n *cluster.Node) {
			jobs.Handle(n, func(ctx context.Context, _ *cluster.Msg[note]) (bool, error) {
				return true, jobs.Sleep(ctx, "nap", time.Second)
			})
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := n.Overview(ctx)
		check(t, err)
		check(t, jobs.Start(ctx, n, "first", cluster.Any(), note{}))
		ctx, cancel = context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		_, err = jobs.Result[bool](ctx, n, "first")
		check(t, err)
	})
}

func TestFailoverBesideASubscriber(t *testing.T) {
	for name, to := range map[string]cluster.Target{"queue": cluster.Any(), "key": cluster.Key("k")} {
		for _, phase := range []time.Duration{0, 350 * time.Millisecond} {
			t.Run(fmt.Sprint(name, "+", phase), func(t *testing.T) {
				besideSubscribers(t, func(t *testing.T, c *clustertest.Cluster, n *cluster.Node) {
					_, running := startWorker(c, "a", true)
					check(t, n.Send(t.Context(), to, note{}))
					<-running
					_, started := startWorker(c, "b", false)
					time.Sleep(5*time.Second + phase) // The time until the next probe varies.
					crashed := time.Now()
					c.Kill("a")
					expectStart(t, started, crashed, 6*time.Second)
				})
			})
		}
	}
}

func TestFailoverOnSlowLinksBesideASubscriber(t *testing.T) {
	besideSubscribers(t, func(t *testing.T, c *clustertest.Cluster, n *cluster.Node) {
		c.SetLatency(100 * time.Millisecond)
		_, running := startWorker(c, "a", true)
		check(t, n.Send(t.Context(), cluster.Any(), note{}))
		<-running
		_, started := startWorker(c, "b", false)
		crashed := time.Now()
		c.Kill("a")
		expectStart(t, started, crashed, 10*time.Second)
	})
}

// No other node can declare the first process dead, so the second has to find out by itself.
func TestOnlyNodeRestartsBesideASubscriber(t *testing.T) {
	besideSubscribers(t, func(t *testing.T, c *clustertest.Cluster, n *cluster.Node) {
		_, running := startWorker(c, "a", true)
		check(t, n.Send(t.Context(), cluster.Any(), note{}))
		<-running
		check(t, n.Leave(t.Context())) // Its connection stays open.
		crashed := time.Now()
		c.Kill("a")
		_, started := startWorker(c, "a", false)
		expectStart(t, started, crashed, 16*time.Second)
	})
}

// NATS serves the pull request of a node that has left for as long as anyone subscribes to its inbox.
func TestLeaveBesideASubscriber(t *testing.T) {
	besideSubscribers(t, func(t *testing.T, c *clustertest.Cluster, n *cluster.Node) {
		leaver, _ := startWorker(c, "a", false)
		_, started := startWorker(c, "b", false)
		check(t, leaver.Leave(t.Context()))
		left := time.Now()
		for range 4 {
			check(t, n.Send(t.Context(), cluster.Any(), note{}))
			time.Sleep(500 * time.Millisecond) // The messages arrive before and after the release.
		}
		for range 4 {
			expectStart(t, started, left, 7*time.Second)
		}
	})
}

func TestDeletedStreamReturnsBesideASubscriber(t *testing.T) {
	besideSubscribers(t, func(t *testing.T, c *clustertest.Cluster, n *cluster.Node) {
		js, err := jetstream.New(n.Conn())
		check(t, err)
		_, started := startWorker(c, "a", false)
		c.Cut("a") // It misses the notice that its consumer is deleted.
		check(t, js.DeleteStream(t.Context(), wire.Cluster(n.Cluster()).Stream(wire.Work)))
		deleted := time.Now()
		check(t, n.Send(t.Context(), cluster.Any(), note{}))
		c.Heal("a")
		expectStart(t, started, deleted, 9*time.Second)
	})
}
