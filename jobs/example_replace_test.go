package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/jobs"
)

// The failure frees the ID, and the success keeps it.
func ExampleReplaceFailed() {
	ctx := context.Background()
	n, end := demo(ctx, func(n *cluster.Node) {
		jobs.Handle(n, func(_ context.Context, m *cluster.Msg[reindex]) (int, error) {
			if m.Body.Version == 1 {
				return 0, cluster.Permanent(errors.New("the index is down"))
			}
			return m.Body.Version, nil
		})
	})
	defer end()
	for version := 1; version <= 3; version++ {
		if err := jobs.Start(ctx, n, "shop-5", cluster.Any(), reindex{version}, jobs.ReplaceFailed()); err != nil {
			panic(err)
		}
		result, err := jobs.Result[int](ctx, n, "shop-5")
		fmt.Println(result, "failed:", err != nil)
	}
	// Output:
	// 0 failed: true
	// 2 failed: false
	// 2 failed: false
}

type newsletter struct{ Text string }

func (newsletter) Kind() string { return "newsletter" }
func (newsletter) KeepInput()   {}

// The type newsletter has the method KeepInput, so a large one can be read after its job has ended.
func ExampleInputKeeper() {
	ctx := context.Background()
	n, end := demo(ctx, func(n *cluster.Node) {
		jobs.Handle(n, func(context.Context, *cluster.Msg[newsletter]) (string, error) { return "sent", nil })
	})
	defer end()
	if err := jobs.Start(ctx, n, "may", cluster.Any(), newsletter{strings.Repeat("news ", 20_000)}); err != nil {
		panic(err)
	}
	fmt.Println(jobs.Result[string](ctx, n, "may"))
	input, err := jobs.Input[newsletter](ctx, n, "may")
	fmt.Println(len(input.Text), err)
	// Output:
	// sent <nil>
	// 100000 <nil>
}
