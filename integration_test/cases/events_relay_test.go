package cases_test

import (
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/state"
)

func TestAFullStreamOfEventsDelaysNoOtherRowOfAnOutbox(t *testing.T) {
	natstest.Heavy(t)
	withFullEvents(t, func(t *testing.T, c *clustertest.Cluster, shop *cluster.Node) {
		ctx := t.Context()
		_, handled := subscribePlaced(c, "billing", takeTime(0))
		check(t, shop.PauseKind(ctx, billingPlaced))
		accepted := fillEvents(t, shop, billingPlaced)

		web := c.Node("web-1", nil) // It has not waited for the stream yet.
		orders, err := state.Open[int](ctx, web, "orders")
		check(t, err)
		commit := func(to cluster.Target, m cluster.Message) time.Duration {
			packed, err := web.Pack(ctx, to, m)
			check(t, err)
			began := time.Now()
			_, err = orders.Update(ctx, "17", func(*int) error { return nil }, state.Send(packed...))
			check(t, err)
			return time.Since(began)
		}

		commit(cluster.Subscribers(), placed{N: accepted, Pad: padding})
		for range 10 {
			if took := commit(cluster.Topic("order.17"), paid{}); took > 500*time.Millisecond {
				t.Fatalf("a call for another destination took %v, want no wait for the event", took)
			}
			time.Sleep(700 * time.Millisecond) // The relay tries the event again.
		}

		check(t, shop.ResumeKind(ctx, billingPlaced))
		handled.await(t, accepted+1)
	})
}
