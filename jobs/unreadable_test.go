package jobs_test

import (
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/jobs"
)

// The bucket is unreadable when the job's check is due.
func TestFailedReadHidesNoJob(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		r := newCrashRig(t)
		ctx, worker := t.Context(), r.joinWorker("worker")
		start(t, worker, "lost", flow{}, cluster.After(5*time.Minute))
		wantError(t, openStream(t, worker, wire.Later).Purge(ctx), nil)
		time.Sleep(time.Minute)
		r.restart(func() {}) // The server keeps a block open after a write.
		time.Sleep(4 * time.Minute)

		restore := natstest.BreakBlocks(t, r.dir, wire.Cluster("shop").Stream(wire.Jobs))
		_, err := jobs.Get(ctx, worker, "lost")
		wantError(t, err, read.ErrUnreadable)
		_, err = jobs.List(ctx, worker, jobs.Filter{})
		wantError(t, err, read.ErrUnreadable)
		wantError(t, jobs.Cancel(ctx, worker, "lost"), read.ErrUnreadable)
		wantGone(t, worker, "other")
		time.Sleep(time.Minute)
		r.wantRuns(0, "lost")

		restore()
		time.Sleep(time.Minute)
		r.wantRuns(1, "lost")
	})
}
