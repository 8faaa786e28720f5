package clustertest_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

// follow runs body for each reminder on the topic "room" until the test ends.
func follow(t *testing.T, n *cluster.Node, body func()) {
	stopped := make(chan struct{})
	t.Cleanup(func() { <-stopped })
	go func() {
		defer close(stopped)
		for _, err := range cluster.Follow[remind](t.Context(), n, "room", cluster.Last(0)) {
			if err == nil {
				body()
			}
		}
	}()
}

func TestSettleWaitsForFollowers(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		n := c.Node("shop-1", shop(open))
		follow(t, c.Node("viewer", nil), func() {
			time.Sleep(time.Second) // The follower takes less than the limit for one message, but more in total.
			if err := n.Send(t.Context(), cluster.Any(), report{}); err != nil {
				t.Error(err)
			}
		})
		c.Settle()
		for range 5 {
			send(t, n, cluster.Topic("room"), remind{})
		}
		send(t, n, cluster.Topic("room"), place{}) // The follower skips this kind.
		c.Settle()
		if got := len(clustertest.Handled[report](c)); got != 5 {
			t.Errorf("%d of the follower's 5 messages were handled", got)
		}
	})
}

func TestSettleDoesNotWaitForABlockedFollower(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		n, seen := c.Node("shop-1", nil), make(chan struct{})
		follow(t, n, func() { seen <- struct{}{} })
		c.Settle()
		send(t, n, cluster.Topic("room"), remind{})
		c.Settle()
		<-seen
	})
}

func TestAdvanceAgesTheDeduplicationWindow(t *testing.T) {
	natstest.Heavy(t)
	for name, to := range map[string]cluster.Target{
		"Any": cluster.Any(), "To": cluster.To("shop-1"), "All": cluster.All(), "Key": cluster.Key("ann"),
		"Topic": cluster.Topic("room"),
	} {
		t.Run(name, func(t *testing.T) {
			clustertest.FakeTime(t, func(t *testing.T) {
				c := clustertest.New(t)
				var received atomic.Int32
				n := c.Node("shop-1", func(n *cluster.Node) {
					cluster.Handle(n, func(_ context.Context, m *cluster.Msg[remind]) error {
						if m.ID != "ann" {
							t.Errorf("the handler sees the ID %q", m.ID)
						}
						if m.Key != "" && m.Attempt == 1 { // Settle must wait for the retry of a reused ID too.
							return errors.New("not yet")
						}
						received.Add(1)
						return nil
					})
				})
				follow(t, n, func() { received.Add(1) })
				for i, step := range []struct {
					skip time.Duration
					want int
				}{{0, 1}, {110 * time.Second, 1}, {20 * time.Second, 2}, {time.Minute, 2}, {72 * time.Hour, 3}} {
					c.Advance(step.skip)
					send(t, n, to, remind{}, cluster.Unique("ann"))
					c.Settle()
					if got, sent := int(received.Load()), len(clustertest.Sent[remind](c)); got != step.want || sent != got {
						t.Errorf("step %d: %d sent and %d received, want %d", i, sent, got, step.want)
					}
				}
			})
		})
	}
}

func TestAdvanceAgesJobIDs(t *testing.T) {
	for name, start := range map[string]func(context.Context, *cluster.Node) error{
		"Start": func(ctx context.Context, n *cluster.Node) error {
			return jobs.Start(ctx, n, "weekly", cluster.Any(), report{})
		},
		"Send": func(ctx context.Context, n *cluster.Node) error {
			return n.Send(ctx, cluster.Any(), report{}, cluster.Unique("weekly"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			clustertest.FakeTime(t, func(t *testing.T) {
				c := clustertest.New(t)
				var runs atomic.Int32
				n := c.Node("shop-1", func(n *cluster.Node) {
					jobs.Handle(n, func(context.Context, *cluster.Msg[report]) (int32, error) { return runs.Add(1), nil })
				})
				for i, step := range []struct {
					skip time.Duration
					want int32
				}{{23 * time.Hour, 1}, {2 * time.Hour, 1}, {time.Hour, 2}, {48 * time.Hour, 2}} {
					if err := start(t.Context(), n); err != nil {
						t.Fatal(err)
					}
					c.Advance(step.skip)
					if got, err := jobs.Result[int32](t.Context(), n, "weekly"); got != step.want || err != nil {
						t.Errorf("step %d: the result is from run %d, want %d (%v)", i, got, step.want, err)
					}
				}
			})
		})
	}
}
