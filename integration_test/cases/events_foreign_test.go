package cases_test

import (
	"context"
	"errors"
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
	"github.com/catga/catga-go/internal/pubsub/groupstate"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/state"
)

// foreignStream is the stream ORDERS of another project, and a group that reads it.
type foreignStream struct {
	t    *testing.T
	c    *clustertest.Cluster
	js   jetstream.JetStream
	node *cluster.Node // It has no handlers.
	seen []int         // All messages have one key, which orders the writes.
}

func newForeignStream(t *testing.T, retention jetstream.RetentionPolicy) *foreignStream {
	natstest.Scenario(t)
	f := &foreignStream{t: t, c: clustertest.New(t)}
	f.node = f.c.Node("other", nil)
	f.js, _ = jetstream.New(f.node.Conn())
	_, err := f.js.CreateStream(t.Context(), jetstream.StreamConfig{
		Name: "ORDERS", Subjects: []string{"orders.>"}, Retention: retention, Storage: jetstream.MemoryStorage, MaxBytes: 1 << 20,
	})
	check(t, err)
	return f
}

func (f *foreignStream) join(id string) *cluster.Node {
	return f.c.Node(id, func(n *cluster.Node) {
		from := cluster.Source{Stream: "ORDERS", Subject: "orders.*", OrderingKey: func(m *nats.Msg) string {
			if len(m.Data) == 0 {
				panic("no body")
			}
			return m.Subject
		}}
		cluster.SubscribeStream(n, "billing", from, func(_ context.Context, m *cluster.Msg[change]) error {
			f.seen = append(f.seen, m.Body.N)
			return nil
		})
	})
}

func (f *foreignStream) publish(bodies ...string) {
	for _, body := range bodies {
		_, err := f.js.Publish(f.t.Context(), "orders.17", []byte(body))
		check(f.t, err)
	}
}

func (f *foreignStream) expectEvents(want ...int) {
	f.t.Helper()
	if f.c.Settle(); !slices.Equal(f.seen, want) {
		f.t.Fatalf("handled %v, want %v", f.seen, want)
	}
}

func TestForeignStreams(t *testing.T) {
	t.Parallel()
	for _, retention := range []jetstream.RetentionPolicy{jetstream.LimitsPolicy, jetstream.InterestPolicy, jetstream.WorkQueuePolicy} {
		t.Run(retention.String(), func(t *testing.T) {
			t.Parallel()
			f := newForeignStream(t, retention)
			n := f.join("billing-1")
			f.publish(`{"N":1}`, "not JSON", `{"N":2}`, "")
			f.expectEvents(1, 2)
			check(t, n.Leave(t.Context()))
			f.publish(`{"N":3}`)
			if s := subscription(t, f.node, "billing.from.ORDERS"); s.Lag != 1 || s.Oldest.IsZero() || s.Lost != 0 {
				t.Errorf("while the group is down: %+v", s)
			}
			f.join("billing-2")
			f.expectEvents(1, 2, 3)
			if dead := f.c.DeadLetters(); len(dead) != 2 || dead[0].ID != "ORDERS/2" && dead[1].ID != "ORDERS/2" {
				t.Errorf("dead letters: %+v", dead)
			}
			if s := subscription(t, f.node, "billing.from.ORDERS"); s.Lag != 0 || s.Lost != 0 {
				t.Errorf("at the end: %+v", s)
			}
		})
	}
}

func TestAForeignStreamIsRewoundAndSkipped(t *testing.T) {
	t.Parallel()
	f := newForeignStream(t, jetstream.LimitsPolicy)
	f.publish(`{"N":1}`)
	n := f.join("billing-1")
	f.publish(`{"N":2}`)
	f.expectEvents(2)
	check(t, f.node.RewindGroup(t.Context(), "billing", time.Time{}, "ORDERS"))
	f.expectEvents(2, 1, 2)
	check(t, n.Leave(t.Context()))
	f.publish(`{"N":3}`)
	check(t, f.node.SkipGroup(t.Context(), "billing", time.Time{}))
	f.publish(`{"N":4}`)
	f.join("billing-1")
	f.expectEvents(2, 1, 2, 4)
}

func TestAnExistingConsumerKeepsItsPosition(t *testing.T) {
	t.Parallel()
	f := newForeignStream(t, jetstream.LimitsPolicy)
	consumer, err := f.js.CreateConsumer(t.Context(), "ORDERS", jetstream.ConsumerConfig{Durable: "billing", MaxAckPending: 2, MaxDeliver: 3})
	check(t, err)
	f.publish(`{"N":1}`, `{"N":2}`, `{"N":3}`, `{"N":4}`, `{"N":5}`)
	m, err := consumer.Next()
	check(t, err)
	check(t, m.DoubleAck(t.Context()))
	f.join("billing-1")
	f.expectEvents(2, 3, 4, 5)
}

func TestADeletedConsumerKeepsItsBacklogAndFilter(t *testing.T) {
	t.Parallel()
	f := newForeignStream(t, jetstream.LimitsPolicy)
	_, err := f.js.CreateConsumer(t.Context(), "ORDERS", jetstream.ConsumerConfig{Durable: "billing", FilterSubject: "orders.17"})
	check(t, err)
	n := f.join("billing-1")
	f.publish(`{"N":1}`)
	f.expectEvents(1)
	check(t, n.Leave(t.Context()))
	f.publish(`{"N":2}`)
	_, err = f.js.Publish(t.Context(), "orders.18", []byte(`{"N":-1}`))
	check(t, errors.Join(err, f.js.DeleteConsumer(t.Context(), "ORDERS", "billing")))
	f.join("billing-2")
	f.publish(`{"N":3}`)
	f.expectEvents(1, 2, 3)
}

// The crashed dispatcher had finished message 5, but the consumer now stops after two unfinished messages.
func TestATakeoverGetsPastMaxAckPending(t *testing.T) {
	t.Parallel()
	f := newForeignStream(t, jetstream.LimitsPolicy)
	_, err := f.js.CreateConsumer(t.Context(), "ORDERS", jetstream.ConsumerConfig{Durable: "billing", MaxAckPending: 2})
	check(t, err)
	check(t, f.join("billing-1").Leave(t.Context()))
	f.publish(`{"N":1}`, `{"N":2}`, `{"N":3}`, `{"N":4}`, `{"N":5}`)
	stored := groupstate.Store{JS: f.js, Names: wire.Cluster(f.node.Cluster())}
	check(t, stored.Edit(t.Context(), wire.ReaderOf("billing", "ORDERS"), func(c *groupstate.Checkpoint) bool {
		c.Positions["billing.from.ORDERS"].Marks = map[string]groupstate.Mark{groupstate.HashKey("orders.18"): {From: 6}}
		return true
	}))
	f.join("billing-2")
	f.expectEvents(1, 2, 3, 4, 5)
}

func TestAConsumerWithoutRedeliveriesFailsJoin(t *testing.T) {
	t.Parallel()
	f := newForeignStream(t, jetstream.LimitsPolicy)
	_, err := f.js.CreateConsumer(t.Context(), "ORDERS", jetstream.ConsumerConfig{Durable: "billing", MaxDeliver: 1})
	check(t, err)
	n, err := cluster.New(f.node.Conn(), cluster.Config{Cluster: f.node.Cluster()})
	check(t, err)
	defer n.Close()
	cluster.SubscribeStream(n, "billing", cluster.Source{Stream: "ORDERS"}, accept[change])
	if err := n.Join(t.Context()); err == nil || !strings.Contains(err.Error(), "MaxDeliver 1") {
		t.Errorf("Join: %v", err)
	}
}

func TestAMissingForeignStreamFailsJoin(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	n, err := cluster.New(clustertest.New(t).Node("other", nil).Conn(), cluster.Config{Cluster: "test"})
	check(t, err)
	defer n.Close()
	cluster.SubscribeStream(n, "billing", cluster.Source{Stream: "ORDERS"}, accept[change])
	if err := n.Join(t.Context()); !errors.Is(err, cluster.ErrMissing) {
		t.Errorf("Join: %v", err)
	}
}

func TestStateBySurvivesARecreatedStream(t *testing.T) {
	t.Parallel()
	f := newForeignStream(t, jetstream.LimitsPolicy)
	totals, err := state.Open[int](t.Context(), f.node, "totals")
	check(t, err)
	begin := time.Now()
	for i, c := range []struct {
		seq   uint64
		after time.Duration
		want  int
	}{{5, 0, 1}, {5, 0, 1}, {1, time.Hour, 2}, {1, time.Hour, 2}, {2, time.Hour, 3}} {
		m := &cluster.Msg[placed]{
			Group: "billing", Subscription: "billing.from.ORDERS", Key: "a", Seq: c.seq, Fence: uint64(i + 1), Sent: begin.Add(c.after),
		}
		got, err := totals.Update(t.Context(), "a", func(total *int) error { *total++; return nil }, state.By(m))
		if check(t, err); got != c.want {
			t.Errorf("after message %d, the total is %d, want %d", i+1, got, c.want)
		}
	}
}

// Both streams count from 1, so the second message looks like a redelivery of the first.
func TestStateByRefusesASecondStream(t *testing.T) {
	t.Parallel()
	f := newForeignStream(t, jetstream.LimitsPolicy)
	totals, err := state.Open[int](t.Context(), f.node, "totals")
	check(t, err)
	count := func(ctx context.Context, m *cluster.Msg[placed]) error {
		if _, err := totals.Update(ctx, m.Key, func(total *int) error { *total++; return nil }, state.By(m)); err != nil {
			return cluster.Permanent(err)
		}
		return nil
	}
	f.c.Node("billing-1", func(n *cluster.Node) {
		cluster.Subscribe(n, "billing", count)
		cluster.SubscribeStream(n, "billing", cluster.Source{Stream: "ORDERS", OrderingKey: func(*nats.Msg) string { return "a" }}, count)
	})
	check(t, f.node.Publish(t.Context(), placed{}, cluster.OrderingKey("a")))
	f.c.Settle()
	f.publish(`{}`)
	f.c.Settle()
	if dead := f.c.DeadLetters(); len(dead) != 1 || !strings.Contains(dead[0].Reason, "this message is from stream ORDERS") {
		t.Errorf("dead letters: %+v", dead)
	}
}

// The server would drop a message that waits for a retry once its ack deadline has passed MaxDeliver times.
func TestAnAdoptedConsumerLosesItsDeliveryLimit(t *testing.T) {
	t.Parallel()
	f := newForeignStream(t, jetstream.LimitsPolicy)
	consumer, err := f.js.CreateConsumer(t.Context(), "ORDERS", jetstream.ConsumerConfig{
		Durable: "billing", FilterSubject: "orders.17", MaxDeliver: 3, BackOff: []time.Duration{time.Second},
	})
	check(t, err)
	f.join("billing-1")
	f.publish(`{"N":1}`)
	f.expectEvents(1)
	info, err := consumer.Info(t.Context())
	if err != nil || info.Config.MaxDeliver != -1 || info.Config.FilterSubject != "orders.17" {
		t.Errorf("the consumer is %+v: %v", info, err)
	}
}

// The stream of a cluster's events also holds the dead letters that its own groups replay.
func TestAForeignGroupIgnoresTheReplaysOfACluster(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		var billed, booked atomic.Int32
		n := c.Node("shop", func(n *cluster.Node) {
			cluster.Subscribe(n, "billing", func(context.Context, *cluster.Msg[placed]) error {
				if billed.Add(1) == 1 {
					return cluster.Permanent(errors.New("no invoice"))
				}
				return nil
			})
		})
		c.Node("books", func(n *cluster.Node) {
			from := cluster.Source{Stream: "catga_test_EVENTS", Subject: "catga.test.event.order.placed"}
			cluster.SubscribeStream(n, "accounting", from, func(context.Context, *cluster.Msg[placed]) error {
				booked.Add(1)
				return nil
			})
		})
		check(t, n.Publish(t.Context(), placed{N: 1}, cluster.OrderingKey("a")))
		c.Settle()
		_, err := n.DeadLetters().ReplayAll(t.Context(), cluster.DeadFilter{Kind: "billing.on.order.placed"})
		check(t, err)
		if c.Settle(); billed.Load() != 2 || booked.Load() != 1 {
			t.Errorf("the event was billed %d times and booked %d times, want 2 and 1", billed.Load(), booked.Load())
		}
	})
}
