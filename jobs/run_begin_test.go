package jobs_test

import (
	"context"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

// The middleware stands for an election, during which a message has its handler slot but cannot read its job's record.
func TestPauseStopsAJobThatHasNotReadItsRecord(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		c := clustertest.New(t)
		elected := make(chan struct{})
		delay := func(next cluster.Handler) cluster.Handler {
			return func(ctx context.Context, m *cluster.Msg[cluster.Raw]) (cluster.Raw, error) {
				<-elected
				return next(ctx, m)
			}
		}
		var log runLog
		n := c.Join(cluster.Config{Node: "n", Middleware: []func(cluster.Handler) cluster.Handler{delay}}, log.register)
		wantError(t, jobs.Start(t.Context(), n, "j", cluster.Any(), reindex{Version: 7}), nil)
		time.Sleep(time.Second) // The message arrives.
		wantError(t, n.PauseKind(t.Context(), reindex{}.Kind()), nil)
		close(elected)
		time.Sleep(5 * time.Second) // The handler would start.
		if runs := log.list(); len(runs) > 0 {
			t.Error("runs during the pause:", runs)
		}
		wantError(t, n.ResumeKind(t.Context(), reindex{}.Kind()), nil)
		_, err := jobs.Result[int](t.Context(), n, "j")
		wantError(t, err, nil)
		is(t, n, "j", "done 1 7")
	})
}
