package clustertest_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natsio"
)

type slowWork struct{}

func (slowWork) Kind() string { return "slow.work" }

func TestFailoverOverSlowLinksSparesRunningMessages(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		var runs atomic.Int64
		register := func(n *cluster.Node) {
			cluster.Handle(n, func(ctx context.Context, _ *cluster.Msg[slowWork]) error {
				runs.Add(1)
				natsio.Sleep(ctx, 20*time.Second)
				return nil
			}, cluster.Concurrency(1))
		}
		if err := c.Node("busy", register).Send(t.Context(), cluster.Any(), slowWork{}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second) // The handler starts.
		c.Node("idle", register)
		c.Node("victim", register)
		c.SetLatency(200 * time.Millisecond)
		c.Kill("victim")
		time.Sleep(20 * time.Second) // The victim's messages are released, and the handler returns.
		c.SetLatency(0)
		if n := runs.Load(); n != 1 {
			t.Errorf("the message of a live node has run %d times", n)
		}
	})
}
