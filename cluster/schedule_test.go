package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
)

func TestRunOnStartSendsOneTickPerMinute(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		c := clustertest.New(t)
		var ticks atomic.Int32
		register := func(n *cluster.Node) {
			cluster.Handle(n, func(context.Context, *cluster.Msg[greeting]) error {
				ticks.Add(1)
				return nil
			})
		}
		nodes := []*cluster.Node{c.Node("a", register), c.Node("b", register), c.Node("c", nil)}
		declare := func(n *cluster.Node, name, spec string) error {
			return n.Schedule(t.Context(), name, spec, greeting{}, cluster.In(time.UTC), cluster.RunOnStart())
		}
		startAll := func(name, spec string, want int32) {
			t.Helper()
			var starts sync.WaitGroup
			for _, n := range nodes {
				starts.Go(func() {
					if err := declare(n, name, spec); err != nil {
						t.Error(err)
					}
				})
			}
			starts.Wait()
			c.Settle()
			if got := ticks.Swap(0); got != want {
				t.Errorf("%s has sent %d ticks, want %d", name, got, want)
			}
		}
		startAll("hourly", "@every 1h", 1)
		c.Advance(50 * time.Second)
		startAll("hourly", "@every 1h", 0)
		c.Advance(20 * time.Second)
		startAll("hourly", "@every 1h", 1)
		c.Advance(59 * time.Minute)
		startAll("hourly", "@every 1h", 1) // This is the regular tick.

		for write := 1; write <= 4; write++ {
			name := fmt.Sprint("crash", write)
			n := c.Node(name, nil)
			c.KillAtWrite(name, write)
			_ = declare(n, name, "@daily") // The node crashes.
			startAll(name, "@daily", 1)
		}

		startAll("frequent", "@every 45s", 1)
		time.Sleep(65 * time.Second) // The server sends a regular tick.
		startAll("frequent", "@every 45s", 1)
		if err := declare(nodes[0], "once", "@at 2100-01-01T00:00:00Z"); !errors.Is(err, cluster.ErrSchedule) {
			t.Errorf("an @at schedule yields %v", err)
		}
	})
}
