package jobs_test

import (
	"slices"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/jobs"
)

func TestTheNodeThatEndsAJobCountsIt(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		var log runLog
		worker, gateway := c.Node("worker", func(n *cluster.Node) { log.register(n) }), c.Node("gateway", nil)
		wantError(t, jobs.Start(t.Context(), gateway, "dropped", cluster.Any(), reindex{1}, cluster.After(time.Hour)), nil)
		_, err := gateway.Queued().DropAll(t.Context(), cluster.QueuedFilter{Kind: "reindex"})
		wantError(t, err, nil)
		wantError(t, jobs.Cancel(t.Context(), worker, "dropped"), nil)
		wantError(t, jobs.Start(t.Context(), gateway, "done", cluster.Any(), reindex{2}), nil)
		c.Settle()
		want := []cluster.JobStats{{Kind: "reindex", Done: 1}, {Kind: "reindex", Canceled: 1}}
		if got := slices.Concat(worker.JobStats(), gateway.JobStats()); !slices.Equal(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	})
}
