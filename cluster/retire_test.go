package cluster_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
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
