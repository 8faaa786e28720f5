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

// The pause catches the job while it is reading its record, so its message moves to the delayed ones.
func TestDropAllFindsAJobThatThePauseHasPostponed(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		c := clustertest.New(t)
		delivered := make(chan struct{}, 100)
		slowToReturn := func(next cluster.Handler) cluster.Handler {
			return func(ctx context.Context, m *cluster.Msg[cluster.Raw]) (cluster.Raw, error) {
				delivered <- struct{}{}
				defer time.Sleep(400 * time.Millisecond) // This stands for a slow write of the postponed message.
				return next(ctx, m)
			}
		}
		var log runLog
		n := c.Join(cluster.Config{Node: "n", Middleware: []func(cluster.Handler) cluster.Handler{slowToReturn}}, log.register)
		kind := reindex{}.Kind()
		c.SetLatency(time.Millisecond)
		wantError(t, jobs.Start(t.Context(), n, "j", cluster.Any(), reindex{}), nil)
		<-delivered
		wantError(t, n.Pause(kind), nil) // This takes effect before the record has arrived.

		wantError(t, n.PauseKind(t.Context(), kind), nil)
		dropped, err := n.Queued().DropAll(t.Context(), cluster.QueuedFilter{Kind: kind})
		wantError(t, err, nil)

		wantError(t, n.Resume(kind), nil)
		wantError(t, n.ResumeKind(t.Context(), kind), nil)
		time.Sleep(5 * time.Second) // The handler would start.
		if runs := log.list(); dropped != 1 || len(runs) > 0 {
			t.Errorf("DropAll() = %d, and the job has run %d times; want 1 and 0", dropped, len(runs))
		}
	})
}

// A worker on a slow link records that the sleep is over, and the pause begins during that write.
func TestPauseStopsAJobThatIsWakingUp(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		c := clustertest.New(t)
		var runs atomic.Int32
		deliveries := make(chan struct{}, 100)
		announce := func(next cluster.Handler) cluster.Handler {
			return func(ctx context.Context, m *cluster.Msg[cluster.Raw]) (cluster.Raw, error) {
				deliveries <- struct{}{}
				return next(ctx, m)
			}
		}
		cfg := cluster.Config{Node: "n", Middleware: []func(cluster.Handler) cluster.Handler{announce}}
		n := c.Join(cfg, func(n *cluster.Node) {
			jobs.Handle(n, func(ctx context.Context, _ *cluster.Msg[reindex]) (int32, error) {
				return runs.Add(1), jobs.Sleep(ctx, "nap", 10*time.Second)
			})
		})
		wantError(t, jobs.Start(t.Context(), n, "j", cluster.Any(), reindex{}), nil)
		<-deliveries
		c.SetLatency(100 * time.Millisecond)
		<-deliveries
		time.Sleep(300 * time.Millisecond) // The record has been read.
		wantError(t, n.Pause(reindex{}.Kind()), nil)
		time.Sleep(5 * time.Second) // The handler would start.
		if runs.Load() != 1 {
			t.Error("the job has resumed during the pause")
		}
		wantError(t, n.Resume(reindex{}.Kind()), nil)
		if got, err := jobs.Result[int](t.Context(), n, "j"); got != 2 || err != nil {
			t.Errorf("the job has finished in run %d: %v", got, err)
		}
	})
}
