package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

func TestLateAndUnreceivedSignals(t *testing.T) {
	natstest.Heavy(t)
	onEveryTarget(t, func(t *testing.T, r *route) {
		n := r.join(func(ctx context.Context, _ *cluster.Node, m *cluster.Msg[flow]) error {
			if _, err := jobs.AwaitAny(ctx, "payment", time.Second, jobs.OnSignal("paid", nil)); !errors.Is(err, jobs.ErrTimeout) {
				return err
			}
			if m.ID == "gives up" {
				time.Sleep(9 * time.Second) // Meanwhile, nobody knows whether the handler waits again.
				return nil
			}
			if err := jobs.Sleep(ctx, "pause", time.Hour); err != nil {
				return err
			}
			_, err := jobs.AwaitAny(ctx, "again", time.Second, jobs.OnSignal("paid", nil))
			return err
		})
		ctx := t.Context()
		startFlows(t, n, r.to, "waits again")
		time.Sleep(500 * time.Millisecond) // It resumes before the other job blocks its key.
		startFlows(t, n, r.to, "gives up")
		wantError(t, jobs.Signal(ctx, n, "waits again", "payment", 1), nil)
		time.Sleep(2 * time.Second) // The first wait times out.
		wantError(t, jobs.Signal(ctx, n, "waits again", "paid", 1), nil)
		wantFlow(t, n, "waits again", jobs.Waiting, "sleep pause") // Signal has not waited for the next round.
		wantError(t, jobs.Signal(ctx, n, "gives up", "paid", 1), cluster.ErrUnknown)
		wantError(t, jobs.Signal(ctx, n, "gives up", "paid", 1), jobs.ErrTimeout)
		r.Advance(time.Hour)
		wantInTimeline(t, n, "gives up", "dropped paid this signal came after the deadline")
		wantInTimeline(t, n, "waits again", "received signal paid; dropped payment no wait has received this signal; done")
		if r.logs.Count("signals=payment ") != 1 || r.logs.Count("signals=paid ") != 1 {
			t.Error("the log does not name each unreceived signal once")
		}
	})
}

func TestRetryRepeatsAnExhaustedStepUnlessTheHandlerWentOn(t *testing.T) {
	natstest.Heavy(t)
	onEveryTarget(t, func(t *testing.T, r *route) {
		n := r.join(func(ctx context.Context, _ *cluster.Node, m *cluster.Msg[flow]) error {
			_, err := jobs.TryStep(ctx, "ship", cluster.RetryPolicy{Retries: 1}, func(context.Context) (bool, error) {
				r.ran.add(m.ID)
				return false, errors.New("the carrier is down")
			})
			if errors.Is(err, jobs.ErrStepFailed) && m.ID == "refunds" {
				return errors.Join(err, jobs.Do(ctx, "refund", context.Cause))
			}
			return err
		})
		for _, id := range []string{"refunds", "returns"} {
			startFlows(t, n, r.to, id)
			for range 2 {
				r.Advance(time.Minute)
				wantError(t, jobs.Retry(t.Context(), n, id), nil)
			}
			r.Advance(time.Minute)
		}
		r.ran.want(t, strings.Fields("refunds refunds"+strings.Repeat(" returns", 6))...)
	})
}

func TestResumedJobKeepsItsProgress(t *testing.T) {
	natstest.Heavy(t)
	onEveryTarget(t, func(t *testing.T, r *route) {
		n := r.join(func(ctx context.Context, _ *cluster.Node, _ *cluster.Msg[flow]) error {
			for stage := range 3 {
				jobs.Progress(ctx, stage)
				time.Sleep(time.Second) // This is long enough for the progress to be stored.
				if err := jobs.Sleep(ctx, fmt.Sprint(stage), time.Second); err != nil {
					return err
				}
			}
			return nil
		})
		startFlows(t, n, r.to, "x")
		var seen []string
		for j := get(t, n, "x"); !j.State.Ended(); j = get(t, n, "x") {
			if progress := string(j.Progress); progress != "" && (len(seen) == 0 || seen[len(seen)-1] != progress) {
				seen = append(seen, progress)
				r.ran.add(progress + " " + string(j.State))
			}
			time.Sleep(200 * time.Millisecond) // A client polls the job.
		}
		r.ran.want(t, "0 running", "1 running", "2 running")
	})
}

func TestResumedJobSeesTheSimulatedTime(t *testing.T) {
	natstest.Heavy(t)
	onEveryTarget(t, func(t *testing.T, r *route) {
		begin := time.Now()
		n := r.join(func(ctx context.Context, _ *cluster.Node, m *cluster.Msg[flow]) error {
			r.ran.add(fmt.Sprint(m.Sent.Sub(begin).Round(time.Hour).Hours()))
			if err := jobs.Sleep(ctx, "nap", day); err != nil {
				return err
			}
			_, err := jobs.AwaitSignal[int](ctx, "paid", 9*day)
			return err
		})
		startFlows(t, n, r.to, "x")
		r.Advance(2 * day)
		wantError(t, jobs.Signal(t.Context(), n, "x", "paid", 1), nil)
		r.Settle()
		r.ran.want(t, "0", "24", "48")
	})
}

func TestAwaitedJobIsShrunkOnceItsWaiterIsDone(t *testing.T) {
	natstest.Heavy(t)
	runWithSmallBucket(t, func(b *smallBucket) {
		b.startWorker(strings.Repeat("x", 40<<10))
		b.join("n", handleFlows(func(ctx context.Context, _ *cluster.Node, _ string) (bool, error) {
			return true, jobs.AwaitJobs(ctx, "a", "b")
		}))
		start(b.t, b.web, "a", row{}, cluster.After(time.Second))
		start(b.t, b.web, "b", row{}, cluster.After(2*time.Second))
		startFlows(b.t, b.web, cluster.Any(), "waiter")
		time.Sleep(3 * time.Minute) // Younger jobs are never shrunk.

		// If the result stays, the bucket refuses one of these jobs.
		for i := 0; !b.inspect("a").ResultDropped; i++ {
			b.run(rowID(i))
			time.Sleep(time.Second) // The bucket is measured again.
		}
	})
}
