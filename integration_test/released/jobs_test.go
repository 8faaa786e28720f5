//go:build long

package released_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

type build struct{}

func (build) Kind() string { return "build" }

// TestJobsBesideOldNodes runs a job in a cluster where a node of the first release knows nothing of jobs. The job fails,
// then its node crashes, and another one goes on after the step that was done.
func TestJobsBesideOldNodes(t *testing.T) {
	natstest.Slow(t)
	natstest.Scenario(t)
	t.Parallel()
	old := must(t, first.program)
	srv := natstest.Start(t)
	a := start(t, old, spec{ID: "a", URL: srv.URL()})
	a.await(t, "joined")
	again := make(chan struct{}, 10)
	join := func(id string) *cluster.Node {
		t.Helper()
		n, err := cluster.New(natstest.Dial(t, srv.URL()), cluster.Config{Cluster: "shop", Node: id})
		if err != nil {
			t.Fatal(err)
		}
		jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[build]) (string, error) {
			began, err := jobs.Step(ctx, "first", func(context.Context) (string, error) { return id, nil })
			switch {
			case err != nil:
				return "", err
			case m.Attempt == 1:
				return "", errors.New("not yet")
			case id == began:
				again <- struct{}{}
				<-ctx.Done()
				return "", context.Cause(ctx)
			}
			return began + id, nil
		}, cluster.Retry(cluster.RetryPolicy{Min: 10 * time.Millisecond}))
		t.Cleanup(func() { _ = n.Close() })
		if err := n.Join(bounded(t)); err != nil {
			t.Fatal(err)
		}
		return n
	}
	b := join("b")
	if err := jobs.Start(bounded(t), b, "x", cluster.Any(), build{}); err != nil {
		t.Fatal(err)
	}
	select {
	case <-again:
	case <-bounded(t).Done():
		t.Fatal("the job does not run again")
	}
	c := join("c")
	b.Conn().Close()
	if got, err := jobs.Result[string](bounded(t), c, "x"); got != "bc" || err != nil {
		t.Error(got, err)
	}
}
