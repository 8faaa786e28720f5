package cases_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/state"
)

func TestEachGroupGetsEachEventOnce(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	c := clustertest.New(t)
	shop := c.Node("shop-1", nil)
	check(t, shop.Publish(t.Context(), placed{N: 1})) // Nobody subscribes yet.
	c.Node("billing-1", on[placed]("billing"))
	c.Node("billing-2", on[placed]("billing"))
	c.Node("search-1", on[placed]("search", cluster.FromBeginning()))
	c.Node("worker-1", func(n *cluster.Node) { cluster.Handle(n, accept[placed]) }) // It gets no events.
	check(t, shop.Publish(t.Context(), placed{N: 2}, cluster.OrderingKey("a"), cluster.Unique("x")))
	check(t, shop.Publish(t.Context(), placed{N: 2}, cluster.OrderingKey("a"), cluster.Unique("x")))
	check(t, shop.Publish(t.Context(), placed{N: 3}, cluster.After(24*time.Hour)))
	expectEvents[placed](t, c, "billing 2", "search 1", "search 2")
	for _, r := range clustertest.Handled[placed](c) {
		if r.Body.N == 2 && (r.ID != "x" || r.Key != "a" || r.From != "shop-1" || r.Seq == 0 || r.Fence == 0) {
			t.Errorf("the handler got %+v", r.Msg)
		}
	}
	c.Advance(24 * time.Hour)
	expectEvents[placed](t, c, "billing 2", "billing 3", "search 1", "search 2", "search 3")
	if sent := clustertest.Sent[placed](c); len(sent) != 3 || sent[0].To != "Subscribers()" {
		t.Errorf("sent: %v", sent)
	}
}

func TestGroupsFailAlone(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	c := clustertest.New(t)
	var fixed atomic.Bool
	c.Node("mail-1", on[placed]("mail"))
	n := c.Node("billing-1", func(n *cluster.Node) {
		cluster.Subscribe(n, "billing", func(context.Context, *cluster.Msg[placed]) error {
			if !fixed.Load() {
				return errors.New("the database is down")
			}
			return nil
		}, cluster.Retry(cluster.RetryPolicy{Min: time.Minute, Retries: 3}))
	})
	check(t, n.Publish(t.Context(), placed{N: 1}))
	if c.Advance(time.Minute); len(clustertest.Failed[placed](c)) != 2 {
		t.Errorf("attempts after one backoff: %v", clustertest.Failed[placed](c))
	}
	c.Advance(time.Hour)
	expectEvents[placed](t, c, "mail 1")
	dead := c.DeadLetters()
	if len(dead) != 1 || dead[0].Kind != "billing.on.order.placed" || dead[0].Attempts != 4 {
		t.Fatalf("dead letters: %+v", dead)
	}
	fixed.Store(true)
	check(t, n.DeadLetters().Replay(t.Context(), dead[0].Seq))
	expectEvents[placed](t, c, "billing 1", "mail 1")
}

// counter returns a handler that counts the events of each key in a store.
func counter[T any](totals *state.Store[int], fail func(*cluster.Msg[T]) error) func(context.Context, *cluster.Msg[T]) error {
	return func(ctx context.Context, m *cluster.Msg[T]) error {
		if err := fail(m); err != nil {
			return err
		}
		_, err := totals.Update(ctx, m.Key, func(total *int) error { *total++; return nil }, state.By(m))
		return err
	}
}

func TestStateByCountsEachEventOnce(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	c := clustertest.New(t)
	shop := c.Node("shop-1", nil)
	totals, err := state.Open[int](t.Context(), shop, "totals")
	check(t, err)
	var fixed atomic.Bool
	v1 := func(n *cluster.Node) {
		cluster.Subscribe(n, "stats", counter(totals, func(m *cluster.Msg[placed]) error {
			if m.Body.N == 2 && !fixed.Load() {
				return cluster.Permanent(errors.New("a bug"))
			}
			return nil
		}))
	}
	expectTotal := func(when string, want int) {
		t.Helper()
		c.Settle()
		if got, err := totals.Get(t.Context(), "a"); got != want {
			t.Fatalf("%s: the total is %d, want %d (%v)", when, got, want, err)
		}
	}
	c.Node("mail-1", on[placed]("mail"))
	c.Node("stats-1", v1)
	check(t, shop.SendBatch(t.Context(), cluster.Subscribers(), []cluster.Message{paid{N: 1}, placed{N: 2}, placed{N: 3}}, cluster.OrderingKey("a")))
	expectTotal("with a dead letter", 1)
	fixed.Store(true)
	check(t, shop.DeadLetters().Replay(t.Context(), c.DeadLetters()[0].Seq))
	expectTotal("after the replay", 2)
	expectEvents[placed](t, c, "mail 2", "mail 3", "stats 2", "stats 3")
	c.Node("stats-2", func(n *cluster.Node) {
		v1(n)
		cluster.Subscribe(n, "stats", counter(totals, func(*cluster.Msg[paid]) error { return nil }), cluster.FromBeginning())
	})
	expectTotal("after an older event of another kind", 3)
	check(t, shop.RewindGroup(t.Context(), "stats", time.Time{}))
	expectTotal("after a rewind", 3)
}

// A version of a service that lacks a subscription neither loses its events nor waits for them.
func TestSubscriptionsCatchUpAlone(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	c := clustertest.New(t)
	both := func(n *cluster.Node) { on[placed]("billing")(n); on[paid]("billing")(n) }
	v1 := c.Node("v1", on[placed]("billing"))
	check(t, c.Node("v2", both).Leave(t.Context()))
	c.Settle()
	check(t, v1.Publish(t.Context(), paid{N: 1}, cluster.OrderingKey("a")))
	check(t, v1.Publish(t.Context(), placed{N: 2}, cluster.OrderingKey("a")))
	expectEvents[placed](t, c, "billing 2")
	v2 := c.Node("v2", both)
	expectEvents[paid](t, c, "billing 1")
	expectEvents[placed](t, c, "billing 2")

	check(t, v1.Unsubscribe(t.Context(), "billing", "order.paid"))
	check(t, v1.Unsubscribe(t.Context(), "billing", "order.paid"))
	check(t, v1.Publish(t.Context(), paid{N: 3}, cluster.OrderingKey("a")))
	check(t, v1.Publish(t.Context(), placed{N: 4}, cluster.OrderingKey("a")))
	expectEvents[placed](t, c, "billing 2", "billing 4")
	expectEvents[paid](t, c, "billing 1")
	check(t, v2.Leave(t.Context()))
	c.Node("v3", on[paid]("billing", cluster.FromBeginning()))
	expectEvents[paid](t, c, "billing 1", "billing 1", "billing 3")
}

func TestWildcardsOverlap(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	c := clustertest.New(t)
	var seen []string // The key orders the writes.
	n := c.Node("audit-1", func(n *cluster.Node) {
		for _, pattern := range []string{"*.paid", "order.>"} {
			n.SubscribeRaw("audit", pattern, func(_ context.Context, m *cluster.Msg[cluster.Raw]) error {
				seen = append(seen, pattern+" "+m.Body.Name)
				return nil
			})
		}
	})
	for _, kind := range []string{"order.paid", "user.added", "user.paid", "order.line.added"} {
		check(t, n.Publish(t.Context(), cluster.Raw{Name: kind}, cluster.OrderingKey("a")))
	}
	c.Settle()
	if want := []string{"*.paid order.paid", "order.> order.paid", "*.paid user.paid", "order.> order.line.added"}; !slices.Equal(seen, want) {
		t.Errorf("handled %q, want %q", seen, want)
	}
}

func TestPlainClientsPublishEvents(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	c := clustertest.New(t)
	n := c.Node("billing-1", on[paid]("billing"))
	js, _ := jetstream.New(n.Conn())
	_, err := js.Publish(t.Context(), "catga.test.event.order.paid", []byte(`{"N":1}`))
	check(t, err)
	large := fmt.Sprintf(`{"N":2,"Pad":%q}`, strings.Repeat("x", int(n.Conn().MaxPayload())-300))
	header := nats.Header{"Catga-Key": {"order-17"}, "Nats-Msg-Id": {"paid-17"}, "Tenant": {"\xff"}}
	for range 2 {
		_, err = js.PublishMsg(t.Context(), &nats.Msg{Subject: "catga.test.event.order.paid", Header: header, Data: []byte(large)})
		check(t, err)
	}
	expectEvents[paid](t, c, "billing 1", "billing 2")
	for _, r := range clustertest.Handled[paid](c) {
		if r.ID == "" || r.Body.N == 2 && (r.ID != "paid-17" || r.Key != "order-17" || r.Header.Get("Tenant") != "\xff") {
			t.Errorf("the handler got ID %q, key %q and headers %q", r.ID, r.Key, r.Header)
		}
	}
}

func TestPackedEventsOfAKeyShareASubject(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	c := clustertest.New(t)
	n := c.Node("billing-1", on[paid]("billing"))
	first, err := n.Pack(t.Context(), cluster.Subscribers(), placed{N: 1}, cluster.OrderingKey("a"))
	check(t, err)
	second, err := n.Pack(t.Context(), cluster.Subscribers(), paid{N: 2}, cluster.OrderingKey("a"))
	if check(t, err); first[0].Subject != second[0].Subject {
		t.Fatalf("an outbox would send %s and %s concurrently", first[0].Subject, second[0].Subject)
	}
	for range 2 {
		check(t, n.SendPacked(t.Context(), slices.Concat(first, second)))
	}
	expectEvents[paid](t, c, "billing 2")
}

func TestMistakesAreRefused(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	c := clustertest.New(t)
	n := c.Node("n1", func(n *cluster.Node) {
		cluster.Handle(n, accept[placed])
		for want, register := range map[string]func(){
			`"a.b"`:         func() { on[placed]("a.b")(n) },
			`"order.>.x"`:   func() { n.SubscribeRaw("a", "order.>.x", accept[cluster.Raw]) },
			`"A.B"`:         func() { cluster.SubscribeStream(n, "a", cluster.Source{Stream: "A.B"}, accept[change]) },
			"FromBeginning": func() { cluster.Handle(n, accept[paid], cluster.FromBeginning()) },
			"Lane(tenant)":  func() { on[placed]("a", cluster.PerLane(nil))(n) },
		} {
			func() {
				defer func() {
					if got := fmt.Sprint(recover()); !strings.Contains(got, want) {
						t.Errorf("the panic is %s, want one that mentions %s", got, want)
					}
				}()
				register()
			}()
		}
	})
	for name, err := range map[string]error{
		"an empty key":          n.Publish(t.Context(), placed{}, cluster.OrderingKey("")),
		"a key with a newline":  n.Publish(t.Context(), placed{}, cluster.OrderingKey("a\nb")),
		"AtMostOnce":            n.Publish(t.Context(), placed{}, cluster.AtMostOnce()),
		"OrderingKey with Send": n.Send(t.Context(), cluster.Any(), placed{}, cluster.OrderingKey("a")),
	} {
		if !errors.Is(err, cluster.ErrNotDelivered) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := n.SkipGroup(t.Context(), "nobody", time.Time{}); !errors.Is(err, cluster.ErrNoSubscription) {
		t.Errorf("skip an unknown group: %v", err)
	}
}

func TestTheWrongModelIsNoticed(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	c := clustertest.New(t)
	expectHints := func(hint string, want int) {
		t.Helper()
		if got := strings.Count(c.History(), hint); got != want {
			t.Errorf("%q was logged %d times, want %d", hint, got, want)
		}
	}
	handle := func(n *cluster.Node) { cluster.Handle(n, accept[paid]) }
	n := c.Node("billing-1", handle)
	c.Node("billing-2", handle)
	check(t, n.Send(t.Context(), cluster.Any(), paid{}))
	expectHints("different services", 0)
	c.Node("mail-1", func(n *cluster.Node) { handle(n); on[placed]("mail")(n) })
	expectHints("different services", 1)
	for range 2 {
		check(t, n.Send(t.Context(), cluster.Any(), paid{}))
		check(t, n.Send(t.Context(), cluster.Topic("orders"), paid{}))
		check(t, n.Publish(t.Context(), paid{}))
	}
	expectHints("different services", 2)
	expectHints("sent to a topic", 1)
	expectHints("no subscriber", 1)
	if err := n.Send(t.Context(), cluster.Any(), placed{}); err == nil || !strings.Contains(err.Error(), "Publish") {
		t.Errorf("Send of a kind that has only subscribers: %v", err)
	}
}

func TestSchedulesPublishEvents(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	c := clustertest.New(t)
	n := c.Node("shop-1", func(n *cluster.Node) { on[paid]("billing")(n); on[paid]("mail")(n) })
	check(t, n.Schedule(t.Context(), "hourly", "@every 1h", paid{N: 1}, cluster.SendTo(cluster.Subscribers())))
	c.Advance(90 * time.Minute)
	expectEvents[paid](t, c, "billing 1", "mail 1")
	if all, err := n.Schedules(t.Context()); err != nil || all[0].To != cluster.Subscribers() {
		t.Errorf("schedules: %+v, %v", all, err)
	}
	if n.Schedule(t.Context(), "hourly", "@every 1h", paid{}, cluster.SendTo(cluster.Subscribers()), cluster.SkipIfBusy()) == nil {
		t.Error("SkipIfBusy was accepted")
	}
}

func TestRateLimitHoldsAcrossATakeover(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		started := make(chan time.Time, 10)
		billing := func(n *cluster.Node) {
			cluster.Subscribe(n, "billing", func(context.Context, *cluster.Msg[paid]) error {
				started <- time.Now()
				return nil
			}, cluster.RateLimit(2, time.Second))
		}
		first := c.Node("billing-1", billing)
		c.Node("billing-2", billing)
		check(t, first.SendBatch(t.Context(), cluster.Subscribers(), slices.Repeat([]cluster.Message{paid{}}, 4)))
		begin := <-started
		check(t, first.Leave(t.Context()))
		for i := range time.Duration(3) {
			if took := (<-started).Sub(begin); took.Round(100*time.Millisecond) != (i+1)*500*time.Millisecond {
				t.Errorf("event %d started after %v", i+2, took)
			}
		}
	})
}
