package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

func wantFamily(t *testing.T, n *cluster.Node, id string, want ...string) {
	t.Helper()
	family, err := jobs.Family(t.Context(), n, id)
	var got []string
	for _, r := range family {
		got = append(got, fmt.Sprint(r.Depth, " ", r.ID, " ", r.State))
	}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("the family of %s is %q (%v), want %q", id, got, err, want)
	}
}

func TestFamily(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		n := clustertest.New(t).Node("n", sumTree(failLeafUntil(new(atomic.Bool))))
		startFlows(t, n, cluster.Any(), "x")
		time.Sleep(5 * time.Second)
		wantFamily(t, n, "x", "0 x failed", "1 x/b failed", "2 x/b/a failed", "2 x/b/b done", "1 x/a done", "2 x/a/a done", "2 x/a/b done")
		wantFamily(t, n, "x/b/b", "-2 x failed", "-1 x/b failed", "0 x/b/b done")

		wantError(t, jobs.Delete(t.Context(), n, "x/b"), nil)
		wantFamily(t, n, "x", "0 x failed", "1 x/a done", "2 x/a/a done", "2 x/a/b done")
		wantFamily(t, n, "x/b/b", "0 x/b/b done")
		_, err := jobs.Family(t.Context(), n, "x/b")
		wantError(t, err, jobs.ErrNotFound)
	})
}

// The failed child is neither among the first 1,000 nor in the timeline.
func TestFamilyFindsTheFailedChildAmongMany(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		const children, broken = 1100, "part-1050"
		n := clustertest.New(t).Node("n", handleFlows(func(ctx context.Context, n *cluster.Node, id string) (bool, error) {
			if id == broken {
				return false, cluster.Permanent(errors.New("no"))
			} else if id != "whole" {
				return true, nil
			}
			var ids []string
			for i := range children {
				ids = append(ids, fmt.Sprint("part-", i))
			}
			_, err := jobs.Step(ctx, "start", func(ctx context.Context) (ok bool, err error) {
				for _, child := range ids {
					err = errors.Join(err, jobs.Start(ctx, n, child, cluster.Any(), flow{}))
				}
				return true, err
			})
			if err == nil {
				err = jobs.AwaitJobs(ctx, ids...)
			}
			if err != nil {
				return false, err
			}
			_, err = jobs.Result[bool](ctx, n, broken)
			return false, cluster.Permanent(err)
		}, cluster.Concurrency(16)))
		startFlows(t, n, cluster.Any(), "whole")
		_, _ = jobs.Result[bool](t.Context(), n, "whole")
		family, err := jobs.Family(t.Context(), n, "whole")
		if err != nil || len(family) != 21 {
			t.Fatalf("got %d relatives, %v", len(family), err)
		}
		whole := family[0]
		if family[1].ID != broken || whole.Children != children || whole.Omitted != children-20 ||
			whole.ChildStates[jobs.Failed] != 1 || whole.ChildStates[jobs.Done] != 999 {
			t.Errorf("got %+v, followed by %+v", whole, family[1])
		}
	})
}
