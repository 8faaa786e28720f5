package cases_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
)

// The running event lies beyond the first page that the dispatcher reads after the rewind.
func TestRewindDuringASlowHandler(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		const last = 1200
		var runs atomic.Int32
		reached, release := make(chan struct{}, 2), make(chan struct{})
		c := clustertest.New(t)
		n := c.Node("n", func(n *cluster.Node) {
			cluster.Subscribe(n, "billing", func(_ context.Context, m *cluster.Msg[placed]) error {
				if runs.Add(1); m.Body.N == last {
					reached <- struct{}{}
					<-release
				}
				return nil
			})
		})
		for i := range last {
			check(t, n.Publish(t.Context(), placed{N: i + 1}))
		}
		<-reached
		time.Sleep(time.Second) // All other events finish.
		check(t, n.RewindGroup(t.Context(), "billing", time.Time{}))
		time.Sleep(time.Second) // The replay reaches the running event.
		close(release)
		if c.Settle(); runs.Load() != 2*last {
			t.Errorf("%d events ran %d times, want twice each", last, runs.Load())
		}
	})
}

func TestSkipRepeatsNoEvent(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		n := c.Node("n", on[placed]("billing"))
		for i := range 30 {
			check(t, n.Publish(t.Context(), placed{N: i}, cluster.OrderingKey("a")))
			if i%3 == 2 {
				check(t, n.SkipGroup(t.Context(), "billing", time.Now().Add(-time.Hour)))
				time.Sleep(time.Second) // The dispatcher restarts.
			}
		}
		if c.Settle(); len(clustertest.Handled[placed](c)) != 30 {
			t.Errorf("30 events ran %d times", len(clustertest.Handled[placed](c)))
		}
	})
}
