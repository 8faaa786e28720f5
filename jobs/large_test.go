package jobs_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

// A job has worked for a while when its result turns out to be too large. It has failed, and does not work again.
func TestLargeResultOfALongJob(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		runs := 0
		n := clustertest.New(t).Node("n", func(n *cluster.Node) {
			jobs.Handle(n, func(context.Context, *cluster.Msg[encode]) (string, error) {
				runs++
				time.Sleep(time.Second) // the work
				return strings.Repeat("x", 2<<20), nil
			})
		})
		start(t, n, "x", encode{})
		time.Sleep(5 * time.Minute)
		is(t, n, "x", "failed 1 jobs: store the result of x: too large: the result of a step, and the record of a job with its result, must not exceed 1048576 bytes (500)")
		if runs != 1 {
			t.Errorf("%d runs", runs)
		}
	})
}

// What a handler says of its progress can grow until it cannot be stored. That does not harm the job.
func TestProgressThatIsTooLarge(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		runs := 0
		n := clustertest.New(t).Node("n", func(n *cluster.Node) {
			jobs.Handle(n, func(ctx context.Context, _ *cluster.Msg[encode]) (string, error) {
				runs++
				for _, size := range []int{10, 2 << 20} {
					jobs.Progress(ctx, strings.Repeat("x", size))
					time.Sleep(2 * time.Second)
				}
				return "fine", nil
			})
		})
		start(t, n, "x", encode{})
		time.Sleep(5 * time.Minute)
		is(t, n, "x", `done 1 "fine"`)
		if runs != 1 {
			t.Errorf("%d runs", runs)
		}
	})
}

// The error of a handler can have all that a program has printed. The job fails nevertheless.
func TestErrorThatIsTooLarge(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		runs := 0
		n := clustertest.New(t).Node("n", func(n *cluster.Node) {
			jobs.Handle(n, func(context.Context, *cluster.Msg[encode]) (string, error) {
				runs++
				return "", errors.New(strings.Repeat("x", 2<<20))
			}, cluster.Retry(cluster.RetryPolicy{Retries: 1}))
		})
		start(t, n, "x", encode{})
		time.Sleep(5 * time.Minute)
		if j, err := jobs.Get(t.Context(), n, "x"); j.State != jobs.Failed || j.Attempt != 2 || runs != 2 {
			t.Errorf("%d runs: %s, attempt %d, %v", runs, j.State, j.Attempt, err)
		}
	})
}
