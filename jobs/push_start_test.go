package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

// bookItems returns a handler that books each value in a step, which fails for good while isDown is set.
func (r *route) bookItems(isDown *atomic.Bool) func(context.Context, *cluster.Node, *cluster.Msg[flow]) error {
	return func(ctx context.Context, _ *cluster.Node, _ *cluster.Msg[flow]) error {
		for i := 0; ; i++ {
			var item string
			if _, err := jobs.AwaitAny(ctx, fmt.Sprint("next ", i), time.Second, jobs.OnPush("item", &item)); err != nil {
				if errors.Is(err, jobs.ErrTimeout) {
					return nil
				}
				return err
			}

			err := jobs.Do(ctx, fmt.Sprint("book ", i), func(context.Context) error {
				if isDown.Load() {
					return cluster.Permanent(errors.New("the database is down"))
				}
				r.ran.add(item)
				return nil
			})
			if err != nil {
				return err
			}
		}
	}
}

func TestPushOrStartRetriesAFailedJob(t *testing.T) {
	natstest.Heavy(t)
	for _, variant := range []string{"with its dead letter", "without its dead letter", "without its input", "as a run of a series"} {
		t.Run(variant, func(t *testing.T) {
			onEveryTarget(t, func(t *testing.T, r *route) {
				var isDown atomic.Bool
				ctx, n := t.Context(), r.join(r.bookItems(&isDown))
				push := func(item string) {
					t.Helper()
					m := flow{item}
					if variant == "without its input" {
						m.Data += strings.Repeat("x", 40<<10)
					}
					wantError(t, jobs.PushOrStart(ctx, n, "x", "item", item, r.to, m, cluster.Unique(item)), nil)
					r.Settle()
				}

				if variant == "as a run of a series" {
					wantError(t, jobs.Start(ctx, n, "x", r.to, flow{}, jobs.Reusable()), nil)
				}
				push("a")
				isDown.Store(true)
				for _, item := range []string{"b", "c", "d"} {
					push(item)
					wantFlow(t, n, "x", jobs.Failed, "the database is down")
					if strings.HasPrefix(variant, "without") {
						_, err := n.DeadLetters().DropAll(ctx, cluster.DeadFilter{})
						wantError(t, err, nil)
					}
				}

				isDown.Store(false)
				push("e")
				r.Advance(time.Minute)
				r.ran.want(t, "a", "b", "c", "d", "e")
				wantFlow(t, n, "x", jobs.Done, "")
				if letters := deadLetters(t, n); len(letters) != 0 {
					t.Errorf("got the dead letters %v, want none", letters)
				}
			})
		})
	}
}

func TestConcurrentPushesRetryAFailedJobWithoutLoss(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		r := &route{Cluster: clustertest.New(t), to: cluster.Any()}
		var isDown atomic.Bool
		isDown.Store(true)
		ctx, n := t.Context(), r.join(r.bookItems(&isDown))
		wantError(t, jobs.PushOrStart(ctx, n, "x", "item", "a", r.to, flow{}), nil)
		senders := []*cluster.Node{n, r.Node("web-1", nil), r.Node("web-2", nil)}
		r.Settle()

		isDown.Store(false)
		var pushes sync.WaitGroup
		for _, sender := range senders {
			pushes.Go(func() { wantError(t, jobs.PushOrStart(ctx, sender, "x", "item", "b", r.to, flow{}), nil) })
		}
		pushes.Wait()
		r.Advance(time.Minute)
		r.ran.want(t, "a", "b", "b", "b")
	})
}

func TestPushThatRetriesAJobCanBeRepeatedAfterACrash(t *testing.T) {
	natstest.Heavy(t)
	for write := 1; write <= 5; write++ {
		natstest.Bubble(t, func(t *testing.T) {
			r := &route{Cluster: clustertest.New(t), to: cluster.Any()}
			var isDown atomic.Bool
			isDown.Store(true)
			ctx, n, web := t.Context(), r.join(r.bookItems(&isDown)), r.Node("web", nil)
			wantError(t, jobs.PushOrStart(ctx, n, "x", "item", "a", r.to, flow{}), nil)
			r.Settle()

			isDown.Store(false)
			r.KillAtWrite("web", write)
			_ = jobs.PushOrStart(ctx, web, "x", "item", "b", r.to, flow{}, cluster.Unique("b")) // Its outcome is unknown.
			wantError(t, jobs.PushOrStart(ctx, n, "x", "item", "b", r.to, flow{}, cluster.Unique("b")), nil)
			time.Sleep(3 * time.Minute) // The reconciler completes an interrupted replay.
			r.ran.want(t, "a", "b")
		})
	}
}
