package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/jobs"
)

// startWorkflow starts the job "order-17" on a node that runs it with h.
func startWorkflow[R any](ctx context.Context, h func(context.Context, *cluster.Node) (R, error)) (*cluster.Node, func()) {
	n, end := demo(ctx, func(n *cluster.Node) {
		jobs.Handle(n, func(ctx context.Context, _ *cluster.Msg[flow]) (R, error) { return h(ctx, n) })
		handleEncoding(n)
	})
	if err := jobs.Start(ctx, n, "order-17", cluster.Any(), flow{}); err != nil {
		panic(err)
	}
	return n, end
}

func ExampleAwaitAny() {
	ctx := context.Background()
	n, end := startWorkflow(ctx, func(ctx context.Context, n *cluster.Node) (string, error) {
		if err := jobs.Start(ctx, n, "preview", cluster.Any(), encode{"cats.mov"}, cluster.After(time.Hour)); err != nil {
			return "", err
		}
		var reason string
		i, err := jobs.AwaitAny(ctx, "preview", 24*time.Hour, jobs.OnJob("preview"), jobs.OnSignal("abort", &reason))
		if err != nil || i == 0 {
			return "the preview is ready", err
		}
		return "aborted: " + reason, nil
	})
	defer end()

	if err := jobs.Signal(ctx, n, "order-17", "abort", "too slow"); err != nil {
		panic(err)
	}
	fmt.Println(jobs.Result[string](ctx, n, "order-17"))
	// Output: aborted: too slow <nil>
}

func ExamplePush() {
	ctx := context.Background()
	n, end := startWorkflow(ctx, func(ctx context.Context, _ *cluster.Node) (cart []string, _ error) {
		for round := 0; ; round++ {
			var item string
			i, err := jobs.AwaitAny(ctx, fmt.Sprint("round ", round), time.Hour, jobs.OnPush("item", &item), jobs.OnSignal("checkout", nil))
			if err != nil || i == 1 {
				return cart, err
			}
			cart = append(cart, item)
		}
	})
	defer end()

	for _, item := range []string{"book", "pen", "book"} {
		if err := jobs.Push(ctx, n, "order-17", "item", item); err != nil {
			panic(err)
		}
	}
	if err := jobs.Signal(ctx, n, "order-17", "checkout", true); err != nil {
		panic(err)
	}
	fmt.Println(jobs.Result[[]string](ctx, n, "order-17"))
	// Output: [book pen book] <nil>
}

func ExampleUndo() {
	ctx := context.Background()
	n, end := startWorkflow(ctx, func(ctx context.Context, _ *cluster.Node) (bool, error) {
		jobs.Undo(ctx, "release stock", func(context.Context) error { fmt.Println("released"); return nil })
		_, err := jobs.Step(ctx, "reserve stock", func(context.Context) (bool, error) { fmt.Println("reserved"); return true, nil })
		if err != nil {
			return false, err
		}
		return false, &cluster.HandlerError{Code: 402, Message: "the card was declined"}
	})
	defer end()

	_, err := jobs.Result[bool](ctx, n, "order-17")
	fmt.Println(cluster.HTTPStatus(err))
	// Output:
	// reserved
	// released
	// 402
}

func ExampleTryStep() {
	ctx := context.Background()
	n, end := startWorkflow(ctx, func(ctx context.Context, _ *cluster.Node) (string, error) {
		paid, err := jobs.TryStep(ctx, "card", cluster.RetryPolicy{Retries: 1, Min: time.Millisecond}, func(context.Context) (string, error) {
			fmt.Println("trying the card")
			return "", errors.New("declined")
		})
		if errors.Is(err, jobs.ErrStepFailed) {
			return "paid by invoice", nil
		}
		return paid, err
	})
	defer end()

	fmt.Println(jobs.Result[string](ctx, n, "order-17"))
	// Output:
	// trying the card
	// trying the card
	// paid by invoice <nil>
}

func ExampleSkipUndo() {
	ctx := context.Background()
	stuck := make(chan struct{})
	n, end := startWorkflow(ctx, func(ctx context.Context, _ *cluster.Node) (bool, error) {
		jobs.Undo(ctx, "release stock", func(context.Context) error {
			fmt.Println("the stock is released")
			return nil
		})
		jobs.Undo(ctx, "refund", func(ctx context.Context) error {
			close(stuck)
			<-ctx.Done() // The bank never answers.
			return ctx.Err()
		})
		return false, &cluster.HandlerError{Code: 409, Message: "no carrier"}
	})
	defer end()

	<-stuck
	if err := jobs.SkipUndo(ctx, n, "order-17", "refund"); err != nil {
		panic(err)
	}
	_, err := jobs.Result[bool](ctx, n, "order-17")
	fmt.Println(cluster.HTTPStatus(err))
	// Output:
	// the stock is released
	// 409
}
