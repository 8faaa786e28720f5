package cases_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/pubsub/groupstate"
	"github.com/catga/catga-go/internal/wire"
)

// These tests fill the stream of newShop, which has space for about 100 padded events.

const billingPlaced = "billing.on.order.placed"

var padding = strings.Repeat("x", 10<<10)

// handledSet records which events a handler has finished.
type handledSet struct {
	mu   sync.Mutex
	seen map[int]bool
}

func (l *handledSet) add(n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.seen == nil {
		l.seen = map[int]bool{}
	}
	l.seen[n] = true
}

func (l *handledSet) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.seen)
}

func (l *handledSet) await(t *testing.T, want int) {
	t.Helper()
	for deadline := time.Now().Add(3 * time.Minute); l.count() < want && time.Now().Before(deadline); {
		time.Sleep(time.Second) // The time is fake.
	}
	if got := l.count(); got != want {
		t.Fatalf("handled %d events, want %d", got, want)
	}
}

// subscribePlaced starts a node whose handler records the events for which handle returns nil.
func subscribePlaced(
	c *clustertest.Cluster, group string, handle func(context.Context, *cluster.Node, *cluster.Msg[placed]) error,
	opts ...cluster.HandleOption,
) (*cluster.Node, *handledSet) {
	handled := &handledSet{}
	return c.Node(group+"-1", func(n *cluster.Node) {
		cluster.Subscribe(n, group, func(ctx context.Context, m *cluster.Msg[placed]) error {
			err := handle(ctx, n, m)
			if err == nil {
				handled.add(m.Body.N)
			}
			return err
		}, opts...)
	}), handled
}

func takeTime(d time.Duration) func(context.Context, *cluster.Node, *cluster.Msg[placed]) error {
	return func(context.Context, *cluster.Node, *cluster.Msg[placed]) error {
		time.Sleep(d) // This is the work.
		return nil
	}
}

// publishPlaced publishes the events numbered from up to end, and returns the number of the first one that fails.
func publishPlaced(ctx context.Context, n *cluster.Node, from, end int, opts ...cluster.SendOption) (int, error) {
	for i := from; i < end; i++ {
		if err := n.Publish(ctx, placed{N: i, Pad: padding}, opts...); err != nil {
			return i, err
		}
	}
	return end, nil
}

// fillEvents publishes until the stream is full because of a subscription, and returns how many events it has taken.
func fillEvents(t *testing.T, n *cluster.Node, subscription string, opts ...cluster.SendOption) int {
	t.Helper()
	accepted, err := publishPlaced(t.Context(), n, 0, 300, opts...)
	isNamed := strings.Contains(fmt.Sprint(err), "subscription "+subscription+" ")
	if !errors.Is(err, cluster.ErrFull) || !errors.Is(err, cluster.ErrNotDelivered) || !isNamed {
		t.Fatalf("Publish() = %v after %d events, want ErrFull for %s", err, accepted, subscription)
	}
	if accepted < 75 {
		t.Errorf("the stream took %d events, want at least three quarters of 100", accepted)
	}
	return accepted
}

func mustPublishPlaced(t *testing.T, n *cluster.Node, from, end int) {
	t.Helper()
	if failed, err := publishPlaced(t.Context(), n, from, end); err != nil {
		t.Fatalf("Publish(%d) = %v, want nil", failed, err)
	}
}

func eventStream(t *testing.T, n *cluster.Node) (jetstream.JetStream, jetstream.StreamConfig) {
	t.Helper()
	js, err := jetstream.New(n.Conn())
	check(t, err)
	stream, err := js.Stream(t.Context(), "catga_test_EVENTS")
	check(t, err)
	return js, stream.CachedInfo().Config
}

// makeEvict gives the stream the setting with which the previous release creates it.
func makeEvict(t *testing.T, n *cluster.Node) {
	t.Helper()
	js, config := eventStream(t, n)
	config.Discard = jetstream.DiscardOld
	_, err := js.UpdateStream(t.Context(), config)
	check(t, err)
}

// endHold has the effect of an hour without a node.
func endHold(t *testing.T, n *cluster.Node, group wire.Reader) {
	t.Helper()
	js, _ := eventStream(t, n)
	check(t, groupstate.Store{JS: js, Names: "test"}.Edit(t.Context(), group, func(c *groupstate.Checkpoint) bool {
		for _, p := range c.Positions {
			p.HoldsUntil = time.Now().Add(-time.Second).UnixMilli()
		}
		return true
	}))
}

func withFullEvents(t *testing.T, test func(t *testing.T, c *clustertest.Cluster, shop *cluster.Node)) {
	t.Helper()
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		test(t, c, newShop(t, c))
	})
}

func TestASlowGroupSlowsItsPublishersAndLosesNothing(t *testing.T) {
	natstest.Heavy(t)
	for _, evicts := range []bool{false, true} {
		t.Run(fmt.Sprint("evicts=", evicts), func(t *testing.T) {
			withFullEvents(t, func(t *testing.T, c *clustertest.Cluster, shop *cluster.Node) {
				if evicts {
					makeEvict(t, shop)
				}
				_, handled := subscribePlaced(c, "billing", takeTime(3*time.Second))

				var publishers sync.WaitGroup
				for i := range 4 {
					n := c.Node(fmt.Sprint("web-", i), nil)
					publishers.Go(func() {
						if failed, err := publishPlaced(t.Context(), n, 75*i, 75*(i+1)); err != nil {
							t.Errorf("Publish(%d) = %v, want nil", failed, err)
						}
					})
				}
				publishers.Wait()
				handled.await(t, 300)
			})
		})
	}
}

func TestABatchMayBeLargerThanTheStreamOfEvents(t *testing.T) {
	natstest.Heavy(t)
	for name, opts := range map[string][]cluster.SendOption{"unordered": nil, "ordered": {cluster.OrderingKey("a")}} {
		t.Run(name, func(t *testing.T) {
			withFullEvents(t, func(t *testing.T, c *clustertest.Cluster, shop *cluster.Node) {
				var next atomic.Int64
				_, handled := subscribePlaced(c, "billing", func(_ context.Context, _ *cluster.Node, m *cluster.Msg[placed]) error {
					if want := next.Add(1) - 1; m.Key != "" && int64(m.Body.N) != want {
						t.Errorf("got event %d, want %d", m.Body.N, want)
					}
					time.Sleep(20 * time.Millisecond) // This is the work.
					return nil
				})

				var events []cluster.Message
				for i := range 300 {
					events = append(events, placed{N: i, Pad: padding})
				}
				check(t, shop.SendBatch(t.Context(), cluster.Subscribers(), events, opts...))
				handled.await(t, 300)
			})
		})
	}
}

func TestEventsWithoutSubscribersNeverFillTheStream(t *testing.T) {
	natstest.Heavy(t)
	withFullEvents(t, func(t *testing.T, _ *clustertest.Cluster, shop *cluster.Node) {
		began := time.Now()
		mustPublishPlaced(t, shop, 0, 400)
		if took := time.Since(began); took > time.Second {
			t.Errorf("publishing took %v, want no wait", took)
		}
	})
}

func TestAPausedGroupStopsOnlyItsOwnPublishers(t *testing.T) {
	natstest.Heavy(t)
	withFullEvents(t, func(t *testing.T, c *clustertest.Cluster, shop *cluster.Node) {
		billing, handled := subscribePlaced(c, "billing", takeTime(0))
		c.Node("audit-1", on[paid]("audit"))
		check(t, billing.Pause(billingPlaced))
		accepted := fillEvents(t, shop, billingPlaced)

		for i := range 200 {
			check(t, shop.Publish(t.Context(), paid{N: i, Pad: padding}))
		}
		check(t, shop.Publish(t.Context(), placed{N: accepted, Pad: padding}, cluster.After(time.Second)))
		time.Sleep(5 * time.Second) // The delayed event falls due while the stream is full.

		check(t, billing.Resume(billingPlaced))
		handled.await(t, accepted+1)
		c.Settle()
		if got := len(clustertest.Handled[paid](c)); got != 200 {
			t.Errorf("the other group handled %d events, want 200", got)
		}
		mustPublishPlaced(t, shop, 1000, 1100)
	})
}

func TestAGroupHoldsItsEventsForAnHourAfterItsLastNode(t *testing.T) {
	natstest.Heavy(t)
	withFullEvents(t, func(t *testing.T, c *clustertest.Cluster, shop *cluster.Node) {
		subscribePlaced(c, "billing", takeTime(0))
		time.Sleep(66 * time.Minute) // An idle group has to renew its hold.
		c.Kill("billing-1")

		time.Sleep(59 * time.Minute) // The hour has nearly passed.
		fillEvents(t, shop, billingPlaced)
		time.Sleep(7 * time.Minute) // After a crash, the hour can begin five minutes late.
		mustPublishPlaced(t, shop, 0, 200)
	})
}

// The previous release does not record since when a subscription has had no node, and keeps storing the checkpoint of its group.
func TestASubscriptionThatWasAbandonedBeforeTheUpdateStopsNoPublisher(t *testing.T) {
	natstest.Heavy(t)
	withFullEvents(t, func(t *testing.T, c *clustertest.Cluster, shop *cluster.Node) {
		check(t, c.Node("billing-1", on[placed]("billing")).Leave(t.Context()))
		js, _ := eventStream(t, shop)
		check(t, groupstate.Store{JS: js, Names: "test"}.Edit(t.Context(), "billing", func(c *groupstate.Checkpoint) bool {
			c.Positions[billingPlaced].Active = false
			c.Positions[billingPlaced].HoldsUntil = 0
			return true
		}))

		c.Node("billing-2", on[paid]("billing"))
		mustPublishPlaced(t, shop, 0, 200)
	})
}

func TestASubscriptionHoldsItsEventsBeforeItsFirstDispatcher(t *testing.T) {
	natstest.Heavy(t)
	withFullEvents(t, func(t *testing.T, _ *clustertest.Cluster, shop *cluster.Node) {
		js, _ := eventStream(t, shop)
		groups := groupstate.Store{JS: js, Names: "test"}
		bounds, err := groups.Bounds(t.Context(), "billing")
		check(t, err)
		check(t, groups.Edit(t.Context(), "billing", func(c *groupstate.Checkpoint) bool {
			c.Positions[billingPlaced] = groupstate.NewPosition(placed{}.Kind(), bounds.Last, bounds)
			return true
		}))

		fillEvents(t, shop, billingPlaced)
	})
}

// The manual lets an observer publish events without the permission to read the checkpoints of the groups.
func TestAPublisherThatMayNotReadTheGroupsWaitsForNoDenial(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		allowed := &server.SubjectPermission{Allow: []string{
			"$SYS.REQ.USER.INFO", "$JS.API.STREAM.INFO.*", "$JS.API.DIRECT.GET.KV_catga_test", "$JS.API.STREAM.MSG.GET.KV_catga_test",
			"catga.test.event.>",
		}}
		s := natstest.Memory(t, func(o *server.Options) {
			o.Users = []*server.User{{Username: "owner"}, {Username: "shop", Permissions: &server.Permissions{Publish: allowed}}}
		})
		limits := map[string]cluster.StreamLimits{"events": {MaxBytes: 1 << 20}}
		billing, _ := newBilling(t, s.Dial(t, nats.UserInfo("owner", "")), cluster.Config{Streams: limits})
		check(t, billing.Join(t.Context()))
		check(t, billing.Leave(t.Context()))

		shop, err := cluster.New(s.Dial(t, nats.UserInfo("shop", "")), cluster.Config{Cluster: "test"})
		check(t, err)
		defer shop.Close()
		check(t, shop.Observe(t.Context()))

		began := time.Now()
		_, err = publishPlaced(t.Context(), shop, 0, 200)
		if took := time.Since(began); !errors.Is(err, cluster.ErrFull) || took > 15*time.Second {
			t.Errorf("Publish() = %v after %v, want ErrFull after about 10 s", err, took)
		}

		makeEvict(t, billing)
		began = time.Now()
		mustPublishPlaced(t, shop, 0, 200)
		if took := time.Since(began); took > time.Second {
			t.Errorf("publishing to a stream that evicts took %v, want no wait", took)
		}
	})
}

func TestReopenedHistoryStopsNoPublisher(t *testing.T) {
	natstest.Heavy(t)
	for _, how := range []string{"rewind", "FromBeginning"} {
		t.Run(how, func(t *testing.T) {
			withFullEvents(t, func(t *testing.T, c *clustertest.Cluster, shop *cluster.Node) {
				var isHanging atomic.Bool
				hang := func(ctx context.Context, _ *cluster.Node, _ *cluster.Msg[placed]) error {
					if isHanging.Load() {
						<-ctx.Done()
					}
					return ctx.Err()
				}

				if how == "rewind" {
					subscribePlaced(c, "billing", hang)
				}
				mustPublishPlaced(t, shop, 0, 85)
				c.Settle()
				isHanging.Store(true)
				if how == "rewind" {
					check(t, shop.RewindGroup(t.Context(), "billing", time.Time{}))
				} else {
					subscribePlaced(c, "billing", hang, cluster.FromBeginning())
				}

				fillEvents(t, shop, billingPlaced) // The new events are held, and they get the whole stream.
				c.Kill("billing-1")
			})
		})
	}
}

func TestAnAbsentGroupIsToldOfEventsRemovedBehindAHeldOne(t *testing.T) {
	natstest.Heavy(t)
	withFullEvents(t, func(t *testing.T, c *clustertest.Cluster, shop *cluster.Node) {
		billing, _ := subscribePlaced(c, "billing", takeTime(0))
		check(t, billing.Pause(billingPlaced))
		mustPublishPlaced(t, shop, 0, 1)
		check(t, c.Node("audit-1", on[paid]("audit")).Leave(t.Context()))
		endHold(t, shop, "audit")

		for i := range 200 {
			check(t, shop.Publish(t.Context(), paid{N: i, Pad: padding}))
		}
		if s := subscription(t, shop, "audit.on.order.paid"); s.Lost == 0 || s.Lost+s.Lag < 200 {
			t.Errorf("got %d lost and %d waiting events, want 200 in all", s.Lost, s.Lag)
		}
	})
}

func TestOnlyAnEventThatAloneHoldsTheStreamLosesItsRetries(t *testing.T) {
	natstest.Heavy(t)
	forever := cluster.Retry(cluster.RetryPolicy{Retries: cluster.Forever})
	tests := map[string]struct {
		fails    func(n int) bool
		handling []cluster.HandleOption
		sending  []cluster.SendOption
		isDead   bool
	}{
		"one event":         {fails: func(n int) bool { return n == 0 }, isDead: true},
		"Forever":           {fails: func(n int) bool { return n == 0 }, handling: []cluster.HandleOption{forever}},
		"two events":        {fails: func(n int) bool { return n < 2 }},
		"outage":            {fails: func(int) bool { return true }},
		"outage of one key": {fails: func(int) bool { return true }, sending: []cluster.SendOption{cluster.OrderingKey("a")}},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			withFullEvents(t, func(t *testing.T, c *clustertest.Cluster, shop *cluster.Node) {
				var lastAttempts atomic.Int64
				subscribePlaced(c, "billing", func(_ context.Context, _ *cluster.Node, m *cluster.Msg[placed]) error {
					if m.Last {
						lastAttempts.Add(1)
					}
					if tt.fails(m.Body.N) {
						return cluster.RetryAfter(time.Minute, errors.New("broken"))
					}
					time.Sleep(time.Millisecond) // This is the work.
					return nil
				}, tt.handling...)

				want := 0
				if tt.isDead {
					want = 1
					mustPublishPlaced(t, shop, 0, 300)
				} else {
					fillEvents(t, shop, billingPlaced, tt.sending...)
				}

				if dead := len(c.DeadLetters()); dead != want || lastAttempts.Load() != int64(want) {
					t.Errorf("got %d dead letters after %d last attempts, want %d", dead, lastAttempts.Load(), want)
				}
			})
		})
	}
}

func TestAFailingKeyLosesOnlyOneEventEarly(t *testing.T) {
	natstest.Heavy(t)
	withFullEvents(t, func(t *testing.T, c *clustertest.Cluster, shop *cluster.Node) {
		subscribePlaced(c, "billing", func(_ context.Context, _ *cluster.Node, m *cluster.Msg[placed]) error {
			if m.Key == "down" {
				return cluster.RetryAfter(time.Minute, errors.New("broken"))
			}
			return nil
		})

		var err error
		for i := 0; i < 300 && err == nil; i++ {
			err = shop.Publish(t.Context(), placed{N: i, Pad: padding}, cluster.OrderingKey([]string{"down", "up"}[i%2]))
			time.Sleep(50 * time.Millisecond) // Each event runs before the next one.
		}
		if dead := len(c.DeadLetters()); !errors.Is(err, cluster.ErrFull) || dead != 1 {
			t.Errorf("Publish() = %v with %d dead letters, want ErrFull with 1", err, dead)
		}
	})
}

func TestAConsumerOfAnotherClusterKeepsOnlyItsOwnBacklog(t *testing.T) {
	natstest.Heavy(t)
	withFullEvents(t, func(t *testing.T, c *clustertest.Cluster, shop *cluster.Node) {
		billing, _ := subscribePlaced(c, "billing", takeTime(0))
		check(t, billing.Pause(billingPlaced))
		mustPublishPlaced(t, shop, 0, 1)

		var seen handledSet
		c.Node("audit-1", func(n *cluster.Node) {
			from := cluster.Source{Stream: "catga_test_EVENTS", Subject: "catga.test.event.order.paid"}
			cluster.SubscribeStream(n, "audit", from, func(_ context.Context, m *cluster.Msg[paid]) error {
				time.Sleep(100 * time.Millisecond) // This is the work.
				seen.add(m.Body.N)
				return nil
			})
		})
		for i := range 250 {
			check(t, shop.Publish(t.Context(), paid{N: i, Pad: padding}))
		}
		seen.await(t, 250)
	})
}

func TestSubscribersThatPublishDoNotDeadlock(t *testing.T) {
	natstest.Heavy(t)
	const originals = 150

	t.Run("a chain of kinds", func(t *testing.T) {
		withFullEvents(t, func(t *testing.T, c *clustertest.Cluster, shop *cluster.Node) {
			subscribePlaced(c, "billing", func(ctx context.Context, n *cluster.Node, m *cluster.Msg[placed]) error {
				time.Sleep(time.Second) // The publisher fills the stream meanwhile.
				for i := range 4 {
					if err := n.Publish(ctx, paid{N: 4*m.Body.N + i, Pad: padding}); err != nil {
						t.Errorf("Publish() in the first handler = %v", err)
					}
				}
				return nil
			})
			var shipped handledSet
			c.Node("shipping-1", func(n *cluster.Node) {
				cluster.Subscribe(n, "shipping", func(ctx context.Context, m *cluster.Msg[paid]) error {
					time.Sleep(500 * time.Millisecond) // This group is the slowest.
					if err := n.Publish(ctx, cluster.Raw{Name: "order.shipped", Data: []byte(padding)}); err != nil {
						t.Errorf("Publish() in the second handler = %v", err)
					}
					shipped.add(m.Body.N)
					return nil
				})
			})

			mustPublishPlaced(t, shop, 0, originals)
			shipped.await(t, 4*originals)
			if _, config := eventStream(t, shop); config.MaxBytes != 1<<20 {
				t.Errorf("the stream has %d bytes, want its first size", config.MaxBytes)
			}
		})
	})

	t.Run("two events to itself", func(t *testing.T) {
		withFullEvents(t, func(t *testing.T, c *clustertest.Cluster, shop *cluster.Node) {
			_, handled := subscribePlaced(c, "billing", func(ctx context.Context, n *cluster.Node, m *cluster.Msg[placed]) error {
				time.Sleep(time.Second) // The publisher fills the stream meanwhile.
				for i := 1; i <= 2 && m.Body.N < originals; i++ {
					if err := n.Publish(ctx, placed{N: i*originals + m.Body.N, Pad: padding}); err != nil {
						t.Errorf("Publish() in the handler = %v", err)
					}
				}
				return nil
			})

			mustPublishPlaced(t, shop, 0, originals)
			handled.await(t, 3*originals)
		})
	})
}

func TestSubscribersFreeTheStreamForPlainClients(t *testing.T) {
	natstest.Heavy(t)
	withFullEvents(t, func(t *testing.T, c *clustertest.Cluster, shop *cluster.Node) {
		_, handled := subscribePlaced(c, "billing", takeTime(0))
		js, _ := eventStream(t, shop)
		for i := range 200 {
			_, err := js.Publish(t.Context(), "catga.test.event.order.placed", fmt.Appendf(nil, `{"N": %d, "Pad": %q}`, i, padding))
			check(t, err)
			time.Sleep(250 * time.Millisecond) // A dispatcher looks at the stream every two seconds.
		}
		handled.await(t, 200)
	})
}

func TestUpgradeMakesEventsRefuse(t *testing.T) {
	natstest.Heavy(t)
	withFullEvents(t, func(t *testing.T, c *clustertest.Cluster, shop *cluster.Node) {
		if _, config := eventStream(t, shop); config.Discard != jetstream.DiscardNew {
			t.Errorf("a new stream has the policy %v, want DiscardNew", config.Discard)
		}

		makeEvict(t, shop)
		subscribePlaced(c, "billing", takeTime(0))
		if _, config := eventStream(t, shop); config.Discard != jetstream.DiscardOld {
			t.Errorf("a node has changed the policy of an existing stream to %v", config.Discard)
		}

		changed, err := shop.Streams().Upgrade(t.Context())
		if _, config := eventStream(t, shop); err != nil || fmt.Sprint(changed) != "[events]" || config.Discard != jetstream.DiscardNew {
			t.Errorf("Upgrade() = %v, %v and left %v, want [events] with DiscardNew", changed, err, config.Discard)
		}
	})
}

// newBilling returns a node that has not joined, and the channel to which it sends the numbers of its events.
func newBilling(t *testing.T, nc *nats.Conn, cfg cluster.Config) (*cluster.Node, chan int) {
	cfg.Cluster = "test"
	n, err := cluster.New(nc, cfg)
	check(t, err)
	t.Cleanup(func() { _ = n.Close() })
	got := make(chan int, 10_000)
	cluster.Subscribe(n, "billing", func(_ context.Context, m *cluster.Msg[placed]) error { got <- m.Body.N; return nil })
	return n, got
}
