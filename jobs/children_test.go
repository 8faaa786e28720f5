package jobs_test

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/jobs"
)

// startChildren starts count children of the job id in a step, and returns their IDs.
func startChildren(ctx context.Context, n *cluster.Node, id string, count int) (ids []string, err error) {
	for i := range count {
		ids = append(ids, fmt.Sprint(id, "/", i))
	}
	_, err = jobs.Step(ctx, "start", func(ctx context.Context) (_ bool, err error) {
		for _, id := range ids {
			err = errors.Join(err, jobs.Start(ctx, n, id, cluster.Any(), flow{}))
		}
		return true, err
	})
	return ids, err
}

func TestAwaitChildren(t *testing.T) {
	const children = 150
	c, n := newFlowCluster(t, func(ctx context.Context, n *cluster.Node, id string) (sum int, err error) {
		switch id {
		case "parent":
		case "parent/7":
			return 0, errors.New("broken")
		case "parent/8", "parent/9":
			return jobs.AwaitSignal[int](ctx, "go", 9*day)
		default:
			return 1, nil
		}
		ids, err := startChildren(ctx, n, id, children)
		if err == nil {
			err = jobs.AwaitJobs(ctx, ids...)
		}
		if err != nil {
			return 0, err
		}
		for _, id := range ids {
			one, _ := jobs.Result[int](ctx, n, id)
			sum += one
		}
		return sum, nil
	})
	startFlows(t, n, cluster.Any(), "parent")
	c.Advance(time.Hour)
	hash := sha256.Sum256([]byte("parent/0"))
	expired := wire.Cluster(n.Cluster()).KeySubject(wire.Jobs, fmt.Sprintf("%x", hash[:16]))
	err := openStream(t, n, wire.Jobs).Purge(t.Context(), jetstream.WithPurgeSubject(expired))
	if err := errors.Join(err, jobs.Cancel(t.Context(), n, "parent/9")); err != nil {
		t.Fatal(err)
	}
	c.Settle()
	wantFlow(t, n, "parent", jobs.Waiting, "job parent/8")
	if err := jobs.Signal(t.Context(), n, "parent/8", "go", 1); err != nil {
		t.Fatal(err)
	}
	c.Settle() // No time passes, so the child must wake its parent.
	wantFlow(t, n, "parent", jobs.Done, fmt.Sprint(children-2))
}

func TestCancelWithChildren(t *testing.T) {
	var blocked atomic.Bool
	c, n := newFlowCluster(t, func(ctx context.Context, n *cluster.Node, id string) (bool, error) {
		switch depth := strings.Count(id, "/"); {
		case id == "running": // It is canceled before a write has recorded its child.
			_ = jobs.Start(ctx, n, "running/0/0", cluster.Any(), flow{})
			blocked.Store(true)
			<-ctx.Done()
			return false, context.Cause(ctx)
		case id != "stranger" && depth < 2:
			_ = jobs.Start(ctx, n, "stranger", cluster.Any(), flow{}) // It exists, so it does not become a child.
			if _, err := startChildren(ctx, n, id, 2); err != nil || id == "tree/1" {
				return true, err
			}
		}
		return true, jobs.Sleep(ctx, "long", day)
	})
	startFlows(t, n, cluster.Any(), "stranger", "tree", "alone")
	c.Settle()
	startFlows(t, n, cluster.Any(), "running")
	for !blocked.Load() {
		time.Sleep(time.Millisecond) // The handler is about to start.
	}
	err := errors.Join(jobs.CancelWithChildren(t.Context(), n, "tree"), jobs.CancelWithChildren(t.Context(), n, "running"),
		jobs.Cancel(t.Context(), n, "alone"))
	if err != nil {
		t.Fatal(err)
	}
	c.Settle()
	for _, id := range []string{"tree", "tree/0", "tree/0/1", "tree/1/0", "running/0/0", "alone"} {
		wantFlow(t, n, id, jobs.Canceled, "")
	}
	wantFlow(t, n, "tree/1", jobs.Done, "")
	wantFlow(t, n, "stranger", jobs.Waiting, "sleep long")
	wantFlow(t, n, "alone/0", jobs.Waiting, "sleep long")
}
