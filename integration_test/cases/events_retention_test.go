package cases_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
)

const eventAge = 24 * time.Hour

// newShop returns a publisher whose stream of events holds about 100 results of large.
func newShop(t *testing.T, c *clustertest.Cluster) *cluster.Node {
	limits := map[string]cluster.StreamLimits{"events": {MaxBytes: 1 << 20, MaxAge: eventAge}}
	shop := c.Join(cluster.Config{Node: "shop-1", Streams: limits}, nil)
	check(t, shop.Publish(t.Context(), paid{}))
	return shop
}

func large(n int) []cluster.Message {
	return slices.Repeat([]cluster.Message{placed{Pad: strings.Repeat("x", 10<<10)}}, n)
}

func TestAGroupThatIsDownIsWarnedAndItsLossCounted(t *testing.T) {
	natstest.Heavy(t)
	clustertest.FakeTime(t, func(t *testing.T) {
		const kind = "billing.on.order.placed"
		c := clustertest.New(t)
		shop := newShop(t, c)
		check(t, c.Node("billing-1", on[placed]("billing")).Leave(t.Context()))
		check(t, shop.SendBatch(t.Context(), cluster.Subscribers(), large(20)))
		s := subscription(t, shop, kind)
		if s.Lag != 20 || s.AtRisk() || s.Expires.Sub(s.Oldest) != eventAge || s.HeadroomBytes < 600<<10 {
			t.Errorf("with a small lag: %+v", s)
		}
		check(t, shop.SendBatch(t.Context(), cluster.Subscribers(), large(50)))
		if s := subscription(t, shop, kind); s.Lag != 70 || !s.AtRisk() || s.Lost != 0 {
			t.Errorf("before the loss: %+v", s)
		}

		time.Sleep(61 * time.Minute) // Until then, the group holds its events.
		check(t, shop.SendBatch(t.Context(), cluster.Subscribers(), large(80)))
		down := subscription(t, shop, kind)
		if down.Lost == 0 || down.Lag+down.Lost != 150 {
			t.Errorf("after the loss: %+v", down)
		}
		c.Node("billing-1", on[placed]("billing"))
		c.Settle()
		up, handled := subscription(t, shop, kind), len(clustertest.Handled[placed](c))
		if up.Lost != down.Lost || up.Lag != 0 || up.AtRisk() || up.LostAt.IsZero() || handled != down.Lag {
			t.Errorf("after handling %d events: %+v", handled, up)
		}
		if !strings.Contains(c.History(), "events were removed") {
			t.Error("the loss was not logged")
		}
	})
}

// Age remains the way to let old events go.
func TestAStuckKeyIsWarnedAndItsLossCounted(t *testing.T) {
	natstest.Heavy(t)
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		limits := map[string]cluster.StreamLimits{"events": {MaxAge: 2 * time.Minute}}
		shop := c.Join(cluster.Config{Node: "shop-1", Streams: limits}, nil)
		check(t, shop.Publish(t.Context(), paid{}))
		c.Node("billing-1", func(n *cluster.Node) {
			cluster.Subscribe(n, "billing", func(context.Context, *cluster.Msg[placed]) error {
				return cluster.RetryAfter(time.Hour, errors.New("broken"))
			})
		})
		check(t, shop.SendBatch(t.Context(), cluster.Subscribers(), large(5), cluster.OrderingKey("stuck")))
		for _, text := range []string{"lose events to retention", "events=5"} {
			time.Sleep(time.Minute) // This is half of the retention.
			natstest.Eventually(t, "the log has "+text, func() bool { return strings.Contains(c.History(), text) })
		}
		if c.Settle(); subscription(t, shop, "billing.on.order.placed").Lost != 5 {
			t.Errorf("%+v", subscription(t, shop, "billing.on.order.placed"))
		}
	})
}

func TestAnObserverRewindsAndSkips(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	c := clustertest.New(t)
	n := c.Node("billing-1", func(n *cluster.Node) { on[placed]("billing")(n); on[paid]("billing")(n) })
	operator, err := cluster.New(n.Conn(), cluster.Config{Cluster: "test"})
	check(t, err)
	defer operator.Close()
	check(t, operator.Observe(t.Context()))
	publish := func(event cluster.Message) (after time.Time) {
		check(t, n.Publish(t.Context(), event, cluster.OrderingKey("a")))
		time.Sleep(20 * time.Millisecond)       // Timestamps must differ even with a coarse clock.
		defer time.Sleep(20 * time.Millisecond) // The next event must be later than the returned time.
		return time.Now()
	}
	afterFirst := publish(placed{N: 1})
	publish(placed{N: 2})
	publish(paid{N: 3})
	c.Settle()
	check(t, operator.RewindGroup(t.Context(), "billing", afterFirst, "order.placed"))
	expectEvents[placed](t, c, "billing 1", "billing 2", "billing 2")

	check(t, n.Pause("billing.on.order.placed"))
	afterFourth := publish(placed{N: 4})
	publish(placed{N: 5})
	check(t, operator.RewindGroup(t.Context(), "billing", time.Now().AddDate(500, 0, 0))) // A rewind skips nothing.
	check(t, operator.SkipGroup(t.Context(), "billing", afterFirst))                      // A skip repeats nothing.
	check(t, operator.SkipGroup(t.Context(), "billing", afterFourth, "billing.on.order.placed"))
	check(t, n.Resume("billing.on.order.placed"))
	expectEvents[placed](t, c, "billing 1", "billing 2", "billing 2", "billing 5")
	expectEvents[paid](t, c, "billing 3")
	if err := operator.SkipGroup(t.Context(), "billing", time.Time{}, "order.lost"); !errors.Is(err, cluster.ErrNoSubscription) {
		t.Errorf("skip an unknown subscription: %v", err)
	}
}

// A backup of the events is older than that of the positions, so new events reuse the sequences of handled ones.
func TestReusedSequencesAreNotSkipped(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	c := clustertest.New(t)
	shop, n := c.Node("shop-1", nil), c.Node("billing-1", on[placed]("billing"))
	check(t, shop.Publish(t.Context(), placed{N: 1}))
	c.Settle()
	check(t, n.Leave(t.Context()))
	js, _ := jetstream.New(shop.Conn())
	stream, err := js.Stream(t.Context(), "catga_test_EVENTS")
	check(t, err)
	check(t, js.DeleteStream(t.Context(), "catga_test_EVENTS"))
	_, err = js.CreateStream(t.Context(), stream.CachedInfo().Config)
	check(t, err)
	check(t, shop.SendBatch(t.Context(), cluster.Subscribers(), []cluster.Message{placed{N: 2}, placed{N: 3}}))
	c.Node("billing-1", on[placed]("billing"))
	expectEvents[placed](t, c, "billing 1", "billing 2", "billing 3")
}
