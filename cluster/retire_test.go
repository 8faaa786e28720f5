package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

type postcard struct{ Number int }

func (postcard) Kind() string { return "postcard" }

func TestRetireLosesNothingIfTheNodeReturns(t *testing.T) {
	natstest.Heavy(t)
	clustertest.FakeTime(t, func(t *testing.T) {
		const messages = 5
		var handled atomic.Int32 // a bit for each message
		register := func(n *cluster.Node) {
			cluster.Handle(n, func(_ context.Context, m *cluster.Msg[postcard]) error {
				handled.Or(1 << m.Body.Number)
				return nil
			})
		}
		c := clustertest.New(t)
		a := c.Node("a", register)
		c.SetLatency(10 * time.Millisecond)
		began := time.Now()
		c.Node("b", register)
		joinTime := time.Since(began)
		for quarters := range time.Duration(5) {
			c.Kill("b")
			time.Sleep(3 * time.Second) // The time is fake.
			for i := range messages {
				if err := a.Send(t.Context(), cluster.To("b"), postcard{i}); err != nil {
					t.Fatal(err)
				}
			}
			retired := make(chan error, 1)
			time.AfterFunc(joinTime*quarters/4, func() { retired <- a.Retire(t.Context(), "b", cluster.MailReroute) })
			c.Node("b", register)
			if err := <-retired; err != nil && (quarters == 0 || !errors.Is(err, cluster.ErrNotOffline)) {
				t.Fatal(err)
			}
			c.Settle()
			m, _ := a.View().Member("b")
			if got := handled.Swap(0); got != 1<<messages-1 || m.State != cluster.Online || m.Retired || m.Mail != cluster.MailKeep {
				t.Errorf("after %d quarters of a join, the handled messages are %05b, and the node is %+v", quarters, got, m)
			}
		}
	})
}

func TestRetireDoesNotRerouteTheRetryOfABroadcast(t *testing.T) {
	natstest.Heavy(t)
	clustertest.FakeTime(t, func(t *testing.T) {
		var runs atomic.Int32
		failed := make(chan struct{})
		c := clustertest.New(t)
		a := c.Node("a", func(n *cluster.Node) {
			cluster.Handle(n, func(context.Context, *cluster.Msg[postcard]) error {
				runs.Add(1)
				return nil
			})
		})
		c.Node("b", func(n *cluster.Node) {
			cluster.Handle(n, func(context.Context, *cluster.Msg[postcard]) error {
				close(failed)
				return cluster.RetryAfter(time.Minute, errors.New("try again"))
			})
		})
		if err := a.Send(t.Context(), cluster.All(), postcard{}); err != nil {
			t.Fatal(err)
		}
		<-failed
		time.Sleep(time.Second) // The retry is stored.
		c.Kill("b")
		time.Sleep(10 * time.Second) // The node is declared dead.
		if err := a.Retire(t.Context(), "b", cluster.MailReroute); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Minute) // The retry falls due, and is moved.
		if dead := c.DeadLetters(); runs.Load() != 1 || len(dead) != 1 {
			t.Errorf("the other node has run the broadcast %d times, and the dead letters are %+v", runs.Load(), dead)
		}
	})
}

// listConsumerOwners returns the nodes that have a consumer of a stream.
func listConsumerOwners(t *testing.T, n *cluster.Node, s wire.Stream) (ids []string) {
	t.Helper()
	js, _ := jetstream.New(n.Conn())
	stream, err := js.Stream(t.Context(), wire.Cluster(n.Cluster()).Stream(s))
	if err != nil {
		t.Fatal(err)
	}
	for name := range stream.ConsumerNames(t.Context()).Name() {
		id, _ := wire.ParseNodeConsumer(name)
		ids = append(ids, id)
	}
	slices.Sort(ids)
	return ids
}

func countPostcards(handled *atomic.Int32) func(*cluster.Node) {
	return func(n *cluster.Node) {
		cluster.Handle(n, func(context.Context, *cluster.Msg[postcard]) error {
			handled.Add(1)
			return nil
		})
	}
}

func TestForgottenAndRetiredNodesLoseTheirConsumers(t *testing.T) {
	natstest.Heavy(t)
	clustertest.FakeTime(t, func(t *testing.T) {
		c, ctx := clustertest.New(t), t.Context()
		var handled, late atomic.Int32
		register := countPostcards(&handled)
		a := c.Node("a", register)
		if err := errors.Join(
			c.Node("awaited", register).Leave(ctx),
			a.Send(ctx, cluster.All(), postcard{}),
			a.Retire(ctx, "awaited", cluster.MailReroute),
			c.Node("offline", register).Leave(ctx),
			c.Join(cluster.Config{Node: "forgotten", Forget: time.Second}, register).Leave(ctx),
			c.Node("retired", register).Leave(ctx),
			a.Send(ctx, cluster.To("retired"), postcard{}, cluster.AllowOffline()),
			a.Retire(ctx, "retired", cluster.MailReroute),
		); err != nil {
			t.Fatal(err)
		}
		time.Sleep(125 * time.Second) // The time is fake.
		got := fmt.Sprint(listConsumerOwners(t, a, wire.Mail), listConsumerOwners(t, a, wire.Fanout))
		if want := "[a offline] [a awaited offline]"; got != want {
			t.Errorf("the consumers of mail and broadcasts belong to %s, want %s", got, want)
		}
		c.Node("awaited", countPostcards(&late))
		if c.Settle(); handled.Load() != 2 || late.Load() != 1 {
			t.Errorf("a has handled %d messages, and the node that returned %d", handled.Load(), late.Load())
		}
	})
}

func TestNodeRejoinsWhileItsConsumersAreDeleted(t *testing.T) {
	natstest.Heavy(t)
	clustertest.FakeTime(t, func(t *testing.T) {
		const latency = 10 * time.Millisecond
		c, ctx := clustertest.New(t), t.Context()
		var handled, missed atomic.Int32
		cfg := cluster.Config{Node: "b", OnMissedBroadcasts: func() { missed.Add(1) }}
		a, b := c.Node("a", countPostcards(new(atomic.Int32))), c.Join(cfg, countPostcards(&handled))
		time.Sleep(time.Second) // The first Join causes a notice. The time is fake.
		c.SetLatency(latency)
		// A bisection finds the delay of the join at which the deletion begins to win the race.
		const longest = 4 * time.Second
		early, late := time.Duration(0), longest
		for late-early > latency {
			delay := (early + late) / 2
			if err := b.Leave(ctx); err != nil {
				t.Fatal(err)
			}
			time.Sleep(31 * time.Second) // Newer consumers are spared. The time is fake.
			missed.Store(0)
			retired := make(chan error, 1)
			go func() { retired <- a.Retire(ctx, "b", cluster.MailReroute) }()
			time.Sleep(delay) // The time is fake.
			b = c.Join(cfg, countPostcards(&handled))
			if err := errors.Join(b.Send(ctx, cluster.All(), postcard{}), b.Send(ctx, cluster.To("b"), postcard{})); err != nil {
				t.Fatal(err)
			}
			if err := <-retired; err != nil {
				t.Fatal(err)
			}
			time.Sleep(10 * time.Second) // An aborted deletion leaves the consumer paused.
			if got := handled.Swap(0); got != 2 {
				t.Errorf("after %v, the node has handled %d of 2 messages", delay, got)
			}
			if missed.Load() > 0 {
				late = delay
			} else {
				early = delay
			}
		}
		if early == 0 || late == longest {
			t.Errorf("there was no race: the search has ended between %v and %v", early, late)
		}
	})
}
