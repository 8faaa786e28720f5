package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/jobs"
)

type subscription struct{ Month int }

func (subscription) Kind() string { return "subscription" }

func ExampleContinue() {
	ctx := context.Background()
	n, end := demo(ctx, func(n *cluster.Node) {
		jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[subscription]) (string, error) {
			err := jobs.Do(ctx, "bill", func(context.Context) error {
				fmt.Println("billing month", m.Body.Month)
				return nil
			})
			if err != nil || m.Body.Month == 3 {
				return "expired", err
			}
			return "", jobs.Continue(ctx, subscription{m.Body.Month + 1})
		})
	})
	defer end()

	if err := jobs.Start(ctx, n, "customer-17", cluster.Any(), subscription{Month: 1}); err != nil {
		panic(err)
	}
	fmt.Println(jobs.Result[string](ctx, n, "customer-17"))
	// Output:
	// billing month 1
	// billing month 2
	// billing month 3
	// expired <nil>
}

type digest struct{}

func (digest) Kind() string { return "digest" }

// Each run sends a batch of two notes, or fewer after a quiet minute. The remaining notes start the next run.
func ExamplePushOrStart() {
	ctx := context.Background()
	n, end := demo(ctx, func(n *cluster.Node) {
		jobs.Handle(n, func(ctx context.Context, _ *cluster.Msg[digest]) (int, error) {
			var notes []string
			for len(notes) < 2 {
				var note string
				_, err := jobs.AwaitAny(ctx, fmt.Sprint("note ", len(notes)), time.Minute, jobs.OnPush("note", &note))
				if errors.Is(err, jobs.ErrTimeout) {
					break
				} else if err != nil {
					return 0, err
				}
				notes = append(notes, note)
			}
			return len(notes), jobs.Do(ctx, "send", func(context.Context) error {
				fmt.Println(notes)
				return nil
			})
		})
	})
	defer end()

	for _, note := range []string{"a", "b", "c", "d"} {
		if err := jobs.PushOrStart(ctx, n, "digest-17", "note", note, cluster.Any(), digest{}, cluster.Unique(note)); err != nil {
			panic(err)
		}
	}
	fmt.Println(jobs.Result[int](ctx, n, "digest-17"))
	// Output:
	// [a b]
	// [c d]
	// 2 <nil>
}

func ExampleDo() {
	ctx := context.Background()
	n, end := startWorkflow(ctx, func(ctx context.Context, _ *cluster.Node) (string, error) {
		err := jobs.Do(ctx, "reserve", func(context.Context) error {
			fmt.Println("reserved")
			return nil
		})
		if err != nil {
			return "", err
		}
		return "shipped", jobs.Sleep(ctx, "packing", time.Millisecond) // The handler runs twice, and the step once.
	})
	defer end()

	fmt.Println(jobs.Result[string](ctx, n, "order-17"))
	// Output:
	// reserved
	// shipped <nil>
}
