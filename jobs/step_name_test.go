package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

func TestJobNamesTheStepThatHasFailed(t *testing.T) {
	charge := func(ctx context.Context, err error) error {
		return jobs.Do(ctx, "charge", func(context.Context) error { return err })
	}
	declined := errors.New("status 500")
	cases := map[string]struct {
		handler func(context.Context) error
		want    string
	}{
		"returned": {func(ctx context.Context) error { return charge(ctx, declined) }, "charge"},
		"quoted":   {func(ctx context.Context) error { return errors.New("pay: " + charge(ctx, declined).Error()) }, "charge"},
		"rejected": {func(ctx context.Context) error { return charge(ctx, &cluster.HandlerError{Code: 402}) }, "charge"},
		"panic": {func(ctx context.Context) error {
			return jobs.Do(ctx, "charge", func(context.Context) error { panic("oops") })
		}, "charge"},
		"before a later step": {func(ctx context.Context) error {
			return errors.Join(charge(ctx, declined), jobs.Do(ctx, "log", func(context.Context) error { return nil }))
		}, "charge"},
		"with undos": {func(ctx context.Context) error {
			jobs.Undo(ctx, "refund", func(context.Context) error { return nil })
			return charge(ctx, declined)
		}, "charge"},
		"in an undo": {func(ctx context.Context) error {
			jobs.Undo(ctx, "refund", func(context.Context) error { return errors.New("no refunds") })
			return charge(ctx, declined)
		}, "refund"},
		"TryStep": {func(ctx context.Context) error {
			_, err := jobs.TryStep(ctx, "charge", cluster.RetryPolicy{Retries: 1}, func(context.Context) (int, error) { return 0, declined })
			return err
		}, "charge"},
		"outside of steps": {func(ctx context.Context) error {
			_ = charge(ctx, declined)
			return errors.New("another problem")
		}, ""},
	}
	natstest.Bubble(t, func(t *testing.T) {
		c := clustertest.New(t)
		n := c.Node("n", handleFlows(func(ctx context.Context, _ *cluster.Node, id string) (bool, error) {
			return false, cases[id].handler(ctx)
		}))
		for id := range cases {
			startFlows(t, n, cluster.Any(), id)
		}
		c.Advance(time.Minute)
		for id, tc := range cases {
			if job := get(t, n, id); job.State != jobs.Failed || job.Step != tc.want {
				t.Errorf("%s: the job is %s in step %q, want %q", id, job.State, job.Step, tc.want)
			}
		}
		wantInTimeline(t, n, "returned", "attempt; error charge status 500; attempt; error charge status 500; failed charge status 500")
	})
}

func TestJobNamesTheStepThatIsRunning(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		n := clustertest.New(t).Node("n", handleFlows(func(ctx context.Context, _ *cluster.Node, _ string) (bool, error) {
			work := func(context.Context) error {
				time.Sleep(2 * time.Second) // This is the work.
				return nil
			}
			return true, errors.Join(jobs.Do(ctx, "reserve", work), jobs.Do(ctx, "charge", work), work(ctx))
		}))
		startFlows(t, n, cluster.Any(), "x")
		for _, want := range []string{"running reserve", "running charge", "running ", "done "} {
			time.Sleep(time.Second) // This is the middle of a piece of work.
			if job := get(t, n, "x"); fmt.Sprint(job.State, " ", job.Step) != want {
				t.Errorf("the job is %s in step %q, want %q", job.State, job.Step, want)
			}
			for _, e := range inspect(t, n, "x").Timeline {
				if e.Value != "" {
					t.Errorf("the step %s of Do has the result %s", e.Name, e.Value)
				}
			}
			time.Sleep(time.Second) // That piece ends.
		}
	})
}
