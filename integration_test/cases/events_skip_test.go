package cases_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
)

func TestSkipWaitsForANodeThatHangs(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		operator := c.Node("operator", nil)
		var runs atomic.Int32
		c.Node("billing-1", func(n *cluster.Node) {
			cluster.Subscribe(n, "billing", func(context.Context, *cluster.Msg[placed]) error {
				runs.Add(1)
				time.Sleep(time.Second) // The backlog outlasts the test.
				return nil
			})
		})
		for i := range 50 {
			check(t, operator.Publish(t.Context(), placed{N: i}, cluster.OrderingKey("a")))
		}
		time.Sleep(time.Second) // The dispatcher has taken over.
		c.Hang("billing-1")
		short, cancel := context.WithTimeout(t.Context(), 2500*time.Millisecond)
		defer cancel()
		err := operator.SkipGroup(short, "billing", time.Time{})
		if !errors.Is(err, cluster.ErrUnconfirmed) || !strings.Contains(err.Error(), "billing-1") {
			t.Errorf("before the node is declared dead, SkipGroup returns %v", err)
		}
		check(t, operator.SkipGroup(t.Context(), "billing", time.Time{}))
		before := runs.Load()
		c.Heal("billing-1")
		time.Sleep(10 * time.Second) // The node rejoins.
		if late := runs.Load() - before; late > 0 {
			t.Errorf("%d skipped events have started", late)
		}
	})
}
