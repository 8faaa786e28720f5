package jobs_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

// sumTree runs a job that adds up two children, down to the depth 2. A leaf returns the result of leaf.
func sumTree(leaf func(id string) (int64, error)) func(*cluster.Node) {
	return handleFlows(func(ctx context.Context, n *cluster.Node, id string) (sum int64, err error) {
		if strings.Count(id, "/") == 2 {
			return leaf(id)
		}
		ids := []string{id + "/a", id + "/b"}
		for _, child := range ids {
			if err := jobs.Start(ctx, n, child, cluster.Any(), flow{}); err != nil {
				return 0, err
			}
		}
		if err := jobs.AwaitJobs(ctx, ids...); err != nil {
			return 0, err
		}
		for _, child := range ids {
			part, err := jobs.Result[int64](ctx, n, child)
			if err != nil {
				return 0, cluster.Permanent(err)
			}
			sum += part
		}
		return sum, nil
	})
}

func TestRestartedParentGetsNewChildren(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		var sales atomic.Int64
		n := clustertest.New(t).Node("n", sumTree(func(string) (int64, error) { return sales.Load(), nil }))
		for _, c := range []struct {
			sales int64
			total string
		}{{1, "4"}, {100, "400"}} {
			sales.Store(c.sales)
			startFlows(t, n, cluster.Any(), "may")
			time.Sleep(5 * time.Second)
			is(t, n, "may", "done 1 "+c.total)
			wantError(t, jobs.Delete(t.Context(), n, "may"), nil)
		}
	})
}

// failLeafUntil is a leaf for sumTree that fails in one place until it is repaired.
func failLeafUntil(repaired *atomic.Bool) func(string) (int64, error) {
	return func(id string) (int64, error) {
		if id == "x/b/a" && !repaired.Load() {
			return 0, cluster.Permanent(errors.New("the storage is down"))
		}
		return 1, nil
	}
}

func TestRetriedParentSeesRepairedChildren(t *testing.T) {
	natstest.Heavy(t)
	for name, retry := range map[string]func(context.Context, *cluster.Node) error{
		"together": func(ctx context.Context, n *cluster.Node) error { return jobs.RetryWithChildren(ctx, n, "x") },
		"one by one": func(ctx context.Context, n *cluster.Node) error {
			return errors.Join(jobs.Retry(ctx, n, "x/b/a"), jobs.Retry(ctx, n, "x/b"), jobs.Retry(ctx, n, "x"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				var repaired atomic.Bool
				ctx, n := t.Context(), clustertest.New(t).Node("n", sumTree(failLeafUntil(&repaired)))
				startFlows(t, n, cluster.Any(), "x")
				for range 2 {
					time.Sleep(5 * time.Second)
					wantFlow(t, n, "x", jobs.Failed, "the storage is down")
					wantError(t, retry(ctx, n), nil)
				}
				time.Sleep(5 * time.Second)
				repaired.Store(true)
				wantError(t, retry(ctx, n), nil)
				time.Sleep(5 * time.Second)
				is(t, n, "x", "done 1 4")
				wantError(t, retry(ctx, n), jobs.ErrNotRetryable)
				if letters := deadLetters(t, n); len(letters) > 0 {
					t.Errorf("%d dead letters are left", len(letters))
				}
			})
		})
	}
}

func TestCancellationReachesAFailedDescendant(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		var repaired atomic.Bool
		ctx, n := t.Context(), clustertest.New(t).Node("n", sumTree(failLeafUntil(&repaired)))
		startFlows(t, n, cluster.Any(), "x")
		time.Sleep(5 * time.Second)
		wantError(t, jobs.CancelWithChildren(ctx, n, "x"), jobs.ErrEnded)
		wantFlow(t, n, "x/b/a", jobs.Canceled, "")
		wantFlow(t, n, "x/a/a", jobs.Done, "1")
		if letters := deadLetters(t, n); len(letters) != 1 || letters[0].ID != "x" {
			t.Errorf("the dead letters are %v, want only that of the root", letters)
		}
	})
}

// The parent's node crashes after it has started a child, and before it has stored that.
func TestCancellationReachesAnUnlistedChild(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		var ran journal
		ctx, c := t.Context(), clustertest.New(t)
		web := c.Node("web", func(n *cluster.Node) {
			jobs.Handle(n, func(context.Context, *cluster.Msg[encode]) (bool, error) { ran.add("child"); return true, nil })
		})
		c.Node("worker", handleFlows(func(ctx context.Context, n *cluster.Node, _ string) (bool, error) {
			err := jobs.Start(ctx, n, "child", cluster.Any(), encode{}, cluster.After(time.Minute))
			<-ctx.Done()
			return false, err
		}))
		startFlows(t, web, cluster.Any(), "parent")
		time.Sleep(time.Second)
		c.Kill("worker")
		wantError(t, jobs.CancelWithChildren(ctx, web, "parent"), nil)
		time.Sleep(70 * time.Second)
		wantFlow(t, web, "child", jobs.Canceled, "")
		ran.want(t)
	})
}
