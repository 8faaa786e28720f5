package jobs_test

import (
	"context"
	"errors"
	"fmt"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/jobs"
)

// These types are the messages and results of the examples.
type (
	encode  struct{ URL string }
	video   struct{ Seconds int }
	pay     struct{ Order, Cents int }
	receipt struct{ Number int }
)

func (encode) Kind() string { return "encode" }
func (pay) Kind() string    { return "pay" }

// demo starts a single-node cluster on an embedded server.
func demo(ctx context.Context, register func(*cluster.Node)) (n *cluster.Node, end func()) {
	srv, err := embedded.Start(ctx, embedded.Config{})
	if err != nil {
		panic(err)
	}
	n, err = cluster.New(srv.Conn(), cluster.Config{Cluster: "demo", Node: "n1"})
	if err != nil {
		panic(err)
	}
	register(n)
	if err := n.Join(ctx); err != nil {
		panic(err)
	}
	return n, func() {
		if err := errors.Join(n.Close(), srv.Close()); err != nil {
			panic(err)
		}
	}
}

func ExampleHandle() {
	ctx := context.Background()
	n, end := demo(ctx, func(n *cluster.Node) {
		jobs.Handle(n, func(_ context.Context, m *cluster.Msg[encode]) (video, error) {
			return video{Seconds: len(m.Body.URL)}, nil
		})
	})
	defer end()
	fmt.Println(jobs.Start(ctx, n, "video-1", cluster.Any(), encode{"cats.mov"}))
	fmt.Println(jobs.Result[video](ctx, n, "video-1"))
	// Output:
	// <nil>
	// {8} <nil>
}

// Jobs with the same key run sequentially, so an order is paid only once. A second payment is rejected with code 409.
func ExampleResult() {
	ctx := context.Background()
	paid := map[int]bool{}
	n, end := demo(ctx, func(n *cluster.Node) {
		jobs.Handle(n, func(_ context.Context, m *cluster.Msg[pay]) (receipt, error) {
			if paid[m.Body.Order] {
				return receipt{}, &cluster.HandlerError{Code: 409, Message: "the order is paid"}
			}
			paid[m.Body.Order] = true
			return receipt{Number: 1}, nil
		})
	})
	defer end()
	for _, id := range []string{"request-1", "request-1", "request-2"} {
		if err := jobs.Start(ctx, n, id, cluster.Key("order-17"), pay{Order: 17, Cents: 995}); err != nil {
			panic(err)
		}
		r, err := jobs.Result[receipt](ctx, n, id)
		if failed, ok := errors.AsType[*cluster.HandlerError](err); ok {
			fmt.Println(id, failed.Code, failed.Message)
			continue
		}
		fmt.Println(id, r, err)
	}
	// Output:
	// request-1 {1} <nil>
	// request-1 {1} <nil>
	// request-2 409 the order is paid
}

// Start is idempotent: calling it again with the same ID does not create a second job.
func ExampleStart() {
	ctx := context.Background()
	runs := 0
	n, end := demo(ctx, func(n *cluster.Node) {
		jobs.Handle(n, func(context.Context, *cluster.Msg[encode]) (int, error) {
			runs++
			return runs, nil
		})
	})
	defer end()
	for range 3 {
		if err := jobs.Start(ctx, n, "video-1", cluster.Any(), encode{}); err != nil {
			panic(err)
		}
		fmt.Println(jobs.Result[int](ctx, n, "video-1"))
	}
	// Output:
	// 1 <nil>
	// 1 <nil>
	// 1 <nil>
}

// A card is charged once, although the job runs three times.
func ExampleStep() {
	ctx := context.Background()
	n, end := demo(ctx, func(n *cluster.Node) {
		jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[pay]) (receipt, error) {
			r, err := jobs.Step(ctx, "charge", func(context.Context) (receipt, error) {
				fmt.Println("charged:", m.Body.Cents)
				return receipt{Number: 1}, nil
			})
			if err != nil {
				return r, err
			}
			if m.Attempt < 3 {
				return r, cluster.RetryAfter(0, errors.New("the mail server is busy"))
			}
			fmt.Println("mail about receipt", r.Number)
			return r, nil
		})
	})
	defer end()
	if err := jobs.Start(ctx, n, "request-1", cluster.Any(), pay{Order: 17, Cents: 995}); err != nil {
		panic(err)
	}
	fmt.Println(jobs.Result[receipt](ctx, n, "request-1"))
	// Output:
	// charged: 995
	// mail about receipt 1
	// {1} <nil>
}

func ExampleGet() {
	ctx := context.Background()
	shown := make(chan struct{})
	n, end := demo(ctx, func(n *cluster.Node) {
		jobs.Handle(n, func(ctx context.Context, _ *cluster.Msg[encode]) (video, error) {
			jobs.Progress(ctx, 0.5)
			<-shown
			return video{Seconds: 90}, nil
		})
	})
	defer end()
	_, err := jobs.Get(ctx, n, "video-1")
	fmt.Println(errors.Is(err, jobs.ErrNotFound))
	if err := jobs.Start(ctx, n, "video-1", cluster.Any(), encode{}); err != nil {
		panic(err)
	}
	for last := (jobs.Job{}); !last.State.Ended(); {
		job, err := jobs.Get(ctx, n, "video-1")
		if err != nil {
			panic(err)
		}
		if job.State == jobs.Running && last.State != jobs.Running {
			fmt.Println(job.State, "on", job.Node, string(job.Progress))
			close(shown)
		}
		last = job
		if job.State == jobs.Done {
			fmt.Println(job.State, string(job.Result))
		}
	}
	// Output:
	// true
	// running on n1 0.5
	// done {"Seconds":90}
}

func ExampleProgress() {
	ctx := context.Background()
	n, end := demo(ctx, func(n *cluster.Node) {
		jobs.Handle(n, func(ctx context.Context, _ *cluster.Msg[encode]) (video, error) {
			for percent := range 100 {
				jobs.Progress(ctx, percent+1) // At most two updates per second are stored.
			}
			return video{}, nil
		})
	})
	defer end()
	if err := jobs.Start(ctx, n, "video-1", cluster.Any(), encode{}); err != nil {
		panic(err)
	}
	if _, err := jobs.Result[video](ctx, n, "video-1"); err != nil {
		panic(err)
	}
	job, err := jobs.Get(ctx, n, "video-1")
	fmt.Println(string(job.Progress), err)
	// Output: 100 <nil>
}

func ExampleCancel() {
	ctx := context.Background()
	began, ended := make(chan struct{}), make(chan error)
	n, end := demo(ctx, func(n *cluster.Node) {
		jobs.Handle(n, func(ctx context.Context, _ *cluster.Msg[encode]) (video, error) {
			close(began)
			<-ctx.Done()
			ended <- context.Cause(ctx)
			return video{}, ctx.Err()
		})
	})
	defer end()
	if err := jobs.Start(ctx, n, "video-1", cluster.Any(), encode{}); err != nil {
		panic(err)
	}
	<-began
	fmt.Println(jobs.Cancel(ctx, n, "video-1"))
	fmt.Println("the handler sees:", <-ended)
	_, err := jobs.Result[video](ctx, n, "video-1")
	fmt.Println(errors.Is(err, jobs.ErrCanceled))
	// Output:
	// <nil>
	// the handler sees: the job was canceled
	// true
}
