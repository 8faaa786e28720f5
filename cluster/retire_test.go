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
