package clustertest_test

import (
	"context"
	"errors"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
)

type postponed struct{}

func (postponed) Kind() string { return "postponed" }

func TestSettleIgnoresPausedAndDroppedMessages(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c, ctx := clustertest.New(t), t.Context()
		n := c.Node("a", func(n *cluster.Node) {
			cluster.Handle(n, func(context.Context, *cluster.Msg[postponed]) error { return nil })
		})
		err := errors.Join(n.PauseKind(ctx, "postponed"),
			n.Send(ctx, cluster.Any(), postponed{}), n.Send(ctx, cluster.Key("k"), postponed{}))
		c.Settle()
		_, dropErr := n.Queued().DropAll(ctx, cluster.QueuedFilter{Key: "k"})
		if err := errors.Join(err, dropErr, n.ResumeKind(ctx, "postponed")); err != nil {
			t.Fatal(err)
		}
		c.Settle()
		if runs := clustertest.Handled[postponed](c); len(runs) != 1 {
			t.Errorf("handled %v, want one message", runs)
		}
	})
}
