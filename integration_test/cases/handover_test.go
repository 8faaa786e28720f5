package cases_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

func TestHandoverIsNoFailure(t *testing.T) {
	natstest.Heavy(t)
	for name, c := range map[string]struct {
		to         cluster.Target
		isLeaving  bool
		err        error
		wantFailed uint64
	}{
		"work queue":            {cluster.Any(), true, cluster.ErrLeaving, 0},
		"key":                   {cluster.Key("k"), true, fmt.Errorf("half done: %w", cluster.ErrLeaving), 0},
		"event":                 {cluster.Subscribers(), true, cluster.ErrLeaving, 0},
		"another node's error":  {cluster.Any(), false, cluster.ErrLeaving, 1},
		"failure while leaving": {cluster.Any(), true, errors.New("declined"), 1},
		"dead letter":           {cluster.Any(), true, cluster.Permanent(cluster.ErrLeaving), 1},
	} {
		t.Run(name, func(t *testing.T) {
			runDrainingGroup(t, func(g *drainingGroup) {
				worker := g.join("worker", func(n *cluster.Node) {
					handle := func(context.Context, *cluster.Msg[settlement]) error {
						g.started.Add(1)
						if c.isLeaving {
							<-n.Leaving()
						}
						return c.err
					}
					cluster.Handle(n, handle)
					cluster.Subscribe(n, "billing", handle)
				})
				check(g.t, g.client.Send(g.t.Context(), c.to, settlement{}))
				natstest.Eventually(g.t, "the handler starts", func() bool { return g.started.Load() > 0 })
				check(g.t, worker.Leave(g.t.Context()))

				var failed uint64
				for _, s := range worker.Stats() {
					failed += s.Failed
				}
				if failed != c.wantFailed {
					g.t.Errorf("%d attempts have failed, want %d", failed, c.wantFailed)
				}
			})
		})
	}
}
