package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/jobs"
)

// A payment needs an approval within three days, and is made after a cooling-off period.
func ExampleSignal() {
	ctx := context.Background()
	n, end := demo(ctx, func(n *cluster.Node) {
		jobs.Handle(n, func(ctx context.Context, _ *cluster.Msg[pay]) (string, error) {
			team, err := jobs.AwaitSignal[string](ctx, "approval", 72*time.Hour)
			if errors.Is(err, jobs.ErrTimeout) {
				return "not approved", nil
			} else if err != nil {
				return "", err // This also suspends the job.
			}
			if err := jobs.Sleep(ctx, "cooling-off", time.Millisecond); err != nil {
				return "", err
			}
			return "approved by " + team, nil
		}, jobs.Retention(90*24*time.Hour))
	})
	defer end()
	if err := jobs.Start(ctx, n, "17", cluster.Any(), pay{}); err != nil {
		panic(err)
	}
	if err := jobs.Signal(ctx, n, "17", "approval", "finance"); err != nil {
		panic(err)
	}
	fmt.Println(jobs.Result[string](ctx, n, "17"))
	// Output: approved by finance <nil>
}

// A job starts a child and continues with its result.
func ExampleAwaitJobs() {
	ctx := context.Background()
	n, end := demo(ctx, func(n *cluster.Node) {
		jobs.Handle(n, func(context.Context, *cluster.Msg[pay]) (receipt, error) { return receipt{1}, nil })
		jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[encode]) (receipt, error) {
			child, err := jobs.Step(ctx, "start", func(ctx context.Context) (string, error) {
				return m.ID + "/pay", jobs.Start(ctx, n, m.ID+"/pay", cluster.Any(), pay{})
			})
			if err != nil {
				return receipt{}, err
			}
			if err := jobs.AwaitJobs(ctx, child); err != nil {
				return receipt{}, err
			}
			return jobs.Result[receipt](ctx, n, child)
		})
	})
	defer end()
	if err := jobs.Start(ctx, n, "17", cluster.Any(), encode{}); err != nil {
		panic(err)
	}
	fmt.Println(jobs.Result[receipt](ctx, n, "17"))
	// Output: {1} <nil>
}

func ExampleCancelWithChildren() {
	ctx, started := context.Background(), make(chan string, 1)
	n, end := demo(ctx, func(n *cluster.Node) {
		jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[encode]) (video, error) {
			child, err := jobs.Step(ctx, "start", func(ctx context.Context) (string, error) {
				return m.ID + "/pay", jobs.Start(ctx, n, m.ID+"/pay", cluster.Any(), pay{}, cluster.After(time.Hour))
			})
			if err != nil {
				return video{}, err
			}
			started <- child
			return video{}, jobs.AwaitJobs(ctx, child)
		})
		jobs.Handle(n, func(context.Context, *cluster.Msg[pay]) (receipt, error) { return receipt{1}, nil })
	})
	defer end()
	if err := jobs.Start(ctx, n, "17", cluster.Any(), encode{}); err != nil {
		panic(err)
	}
	child := <-started
	if err := jobs.CancelWithChildren(ctx, n, "17"); err != nil {
		panic(err)
	}
	job, err := jobs.Get(ctx, n, child)
	fmt.Println(job.ID, job.State, err)
	// Output: 17/pay canceled <nil>
}
