package cluster_test

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/jobs"
)

func TestDeadLetterOfAFailedUndoStays(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		var hotelIsUp, isRefunded atomic.Bool
		c := clustertest.New(t)
		n := c.Node("a", func(n *cluster.Node) {
			jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[leasedWork]) (int, error) {
				if m.ID == "trip" {
					jobs.Undo(ctx, "refund", func(context.Context) error { isRefunded.Store(true); return nil })
					jobs.Undo(ctx, "hotel", func(context.Context) error { return readyIf(&hotelIsUp)() })
				}
				return 0, cluster.Permanent(errors.New("no flight"))
			}, cluster.Retry(cluster.RetryPolicy{Retries: -1}))
		})
		for _, id := range []string{"trip", "without undos"} {
			if err := jobs.Start(t.Context(), n, id, cluster.Any(), leasedWork{}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
		}
		dropped, err := n.DeadLetters().DropAll(t.Context(), cluster.DeadFilter{Kind: leasedWork{}.Kind()})
		if dropped != 1 || cluster.HTTPStatus(err) != http.StatusConflict {
			t.Errorf("DropAll returns %d and %v", dropped, err)
		}
		hotelIsUp.Store(true)
		if err := jobs.Retry(t.Context(), n, "trip"); err != nil {
			t.Fatal(err)
		}
		if c.Settle(); !isRefunded.Load() {
			t.Error("the refund has not run")
		}
	})
}

func TestReplayedBroadcastRunsOnlyOnItsOwnNode(t *testing.T) {
	for name, tt := range map[string]struct {
		to      cluster.Target
		retries int
	}{
		"first attempt": {cluster.All(), -1},
		"retry":         {cluster.All(), 1},
		"selector":      {cluster.All(cluster.Where("role=cache")), -1},
	} {
		t.Run(name, func(t *testing.T) {
			clustertest.FakeTime(t, func(t *testing.T) {
				c, labels := clustertest.New(t), map[string]string{"role": "cache"}
				var runs atomic.Int32
				sender := c.Join(cluster.Config{Node: "sender", Metadata: labels}, func(n *cluster.Node) {
					cluster.Handle(n, func(context.Context, *cluster.Msg[leasedWork]) error { runs.Add(1); return nil })
				})
				failing := c.Join(cluster.Config{Metadata: labels}, func(n *cluster.Node) {
					cluster.Handle(n, func(context.Context, *cluster.Msg[leasedWork]) error { return errors.New("broken") },
						cluster.Retry(cluster.RetryPolicy{Retries: tt.retries}))
				})
				if err := sender.Send(t.Context(), tt.to, leasedWork{}); err != nil {
					t.Fatal(err)
				}
				time.Sleep(5 * time.Second)
				if err := failing.Leave(t.Context()); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Second) // The time is fake, and the sender has seen the departure by then.
				replayed, err := sender.DeadLetters().ReplayAll(t.Context(), cluster.DeadFilter{})
				time.Sleep(5 * time.Second)
				if replayed != 0 || !errors.Is(err, cluster.ErrNoMember) || runs.Load() != 1 || len(c.DeadLetters()) != 1 {
					t.Errorf("ReplayAll returns %d and %v, and the sender has handled the broadcast %d times", replayed, err, runs.Load())
				}
			})
		})
	}
}
