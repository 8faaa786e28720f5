package jobs_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

func TestJobsInALaneWaitAndSnooze(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	var snoozed atomic.Bool
	c := clustertest.New(t)
	n := c.Node("n", func(n *cluster.Node) {
		jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[flow]) (string, error) {
			if m.Lane != "tenant" || m.Attempt != 1 {
				t.Errorf("job %s runs in lane %q as attempt %d", m.ID, m.Lane, m.Attempt)
			}
			if m.ID == "snoozes" && !snoozed.Swap(true) {
				return "", cluster.Snooze(time.Hour)
			}
			if err := jobs.Sleep(ctx, "pause", day); err != nil {
				return "", err
			}
			return jobs.AwaitSignal[string](ctx, "go", day)
		}, cluster.PerLane(func(string) cluster.LaneLimit { return cluster.LaneLimit{Concurrency: 1} }))
	})
	ids := []string{"snoozes", "second", "third"} // Each runs only if the others have released the lane's single slot.
	startFlows(t, n, cluster.Lane("tenant"), ids...)
	c.Settle()
	wantFlow(t, n, "third", jobs.Waiting, "sleep pause")
	c.Advance(day + 2*time.Hour)
	for _, id := range ids {
		wantFlow(t, n, id, jobs.Waiting, "signal go")
		if err := jobs.Signal(t.Context(), n, id, "go", id); err != nil {
			t.Fatal(err)
		}
	}
	c.Settle()
	for _, id := range ids {
		wantFlow(t, n, id, jobs.Done, id)
	}
}
