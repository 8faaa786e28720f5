package cases_test

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
)

// A replayed dead letter is a second copy of its event at the end of the stream.
func TestARewindDeliversAReplayedEventOnce(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		replayIsHandled, rewindsAll bool
		want                        []int
	}{
		"handled replay, rewind to the beginning": {true, true, []int{1, 2, 3}},
		"waiting replay, rewind to the beginning": {false, true, []int{1, 2, 3}},
		"handled replay, rewind to a later event": {true, false, []int{2, 3}},
		"waiting replay, rewind to a later event": {false, false, []int{2, 3, 1}},
	} {
		t.Run(name, func(t *testing.T) {
			natstest.Scenario(t)
			t.Parallel()
			nodes := clustertest.New(t)
			operator := nodes.Node("operator", nil)
			broken := nodes.Node("search-1", func(n *cluster.Node) {
				cluster.Subscribe(n, "search", func(_ context.Context, m *cluster.Msg[placed]) error {
					if m.Body.N == 1 {
						return cluster.Permanent(errors.New("a bug"))
					}
					return nil
				})
			})
			var to time.Time
			for n := 1; n <= 3; n++ {
				check(t, operator.Publish(t.Context(), placed{N: n}, cluster.OrderingKey("a")))
				if nodes.Settle(); n == 1 && !c.rewindsAll {
					to = time.Now()
				}
			}
			check(t, broken.Leave(t.Context()))
			check(t, operator.DeadLetters().Replay(t.Context(), nodes.DeadLetters()[0].Seq))
			if c.replayIsHandled {
				fixed := nodes.Node("search-2", on[placed]("search"))
				expectEvents[placed](t, nodes, "search 1", "search 2", "search 3")
				check(t, fixed.Leave(t.Context()))
			}
			check(t, operator.RewindGroup(t.Context(), "search", to))
			var got []int // The key orders the writes.
			nodes.Node("search-3", func(n *cluster.Node) {
				cluster.Subscribe(n, "search", func(_ context.Context, m *cluster.Msg[placed]) error {
					got = append(got, m.Body.N)
					return nil
				})
			})
			if nodes.Settle(); !slices.Equal(got, c.want) {
				t.Errorf("the rewind delivered %v, want %v", got, c.want)
			}
		})
	}
}

func TestMistakesWithSubscriptionsAreLogged(t *testing.T) {
	t.Parallel()
	type joinFunc = func(id, pattern string) *cluster.Node
	for name, c := range map[string]struct {
		want string // empty if it is no mistake
		do   func(*testing.T, *clustertest.Cluster, joinFunc)
	}{
		"two services in one group": {"different services subscribe with the same group", func(_ *testing.T, _ *clustertest.Cluster, join joinFunc) {
			join("billing-1", "order.paid")
			join("mail-1", "order.paid")
		}},
		"two replicas in one group": {"", func(_ *testing.T, _ *clustertest.Cluster, join joinFunc) {
			join("audit-1", "order.paid")
			join("audit-2", "order.paid")
		}},
		"unsubscribed while running": {"removed with Unsubscribe", func(t *testing.T, _ *clustertest.Cluster, join joinFunc) {
			check(t, join("audit-1", "order.paid").Unsubscribe(t.Context(), "audit", "order.paid"))
		}},
		"widened during an outage": {"successor=audit.on.order.ALL", func(t *testing.T, c *clustertest.Cluster, join joinFunc) {
			check(t, join("audit-1", "order.paid").Leave(t.Context()))
			check(t, c.Node("shop-1", nil).Publish(t.Context(), paid{}))
			join("audit-2", "order.>")
		}},
		"widened in a rolling update": {"", func(t *testing.T, c *clustertest.Cluster, join joinFunc) {
			old := join("audit-1", "order.paid")
			check(t, old.Publish(t.Context(), paid{N: 1}))
			widened := join("audit-2", "order.>")
			c.Settle()
			check(t, errors.Join(old.Leave(t.Context()), widened.Publish(t.Context(), paid{N: 2})))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			natstest.Scenario(t)
			t.Parallel()
			nodes, log := clustertest.New(t), &natstest.Transcript{}
			c.do(t, nodes, func(id, pattern string) *cluster.Node {
				cfg := cluster.Config{Node: id, Log: slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelWarn}))}
				return nodes.Join(cfg, func(n *cluster.Node) { n.SubscribeRaw("audit", pattern, accept[cluster.Raw]) })
			})
			if c.want != "" {
				natstest.Eventually(t, "the mistake is logged", func() bool { return strings.Contains(log.String(), c.want) })
				return
			}

			nodes.Settle()
			for line := range strings.Lines(log.String()) {
				if !strings.Contains(line, "starved of CPU") { // That is true of a busy machine.
					t.Errorf("logged: %s", line)
				}
			}
		})
	}
}
