package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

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

// Jobs with the same key run sequentially, so an order is paid only once. A second payment is rejected with code 409.
func TestResultReturnsARejection(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	ctx := t.Context()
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
			t.Fatal(err)
		}
		r, err := jobs.Result[receipt](ctx, n, id)
		if failed, ok := errors.AsType[*cluster.HandlerError](err); ok {
			got.Println(id, failed.Code, failed.Message)
			continue
		}
		got.Println(id, r, err)
	}
	got.Want(t,
		"request-1 {1} <nil>",
		"request-1 {1} <nil>",
		"request-2 409 the order is paid",
	)
}

// Start is idempotent: calling it again with the same ID does not create a second job.
func TestStartCreatesOneJobPerID(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	ctx := t.Context()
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
			t.Fatal(err)
		}
		got.Println(jobs.Result[int](ctx, n, "video-1"))
	}
	got.Want(t,
		"1 <nil>",
		"1 <nil>",
		"1 <nil>",
	)
}

func TestCancelInterruptsTheHandler(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	ctx := t.Context()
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
		t.Fatal(err)
	}
	<-began
	got.Println(jobs.Cancel(ctx, n, "video-1"))
	got.Println("the handler sees:", <-ended)
	_, err := jobs.Result[video](ctx, n, "video-1")
	got.Println(errors.Is(err, jobs.ErrCanceled))
	got.Want(t,
		"<nil>",
		"the handler sees: the job was canceled",
		"true",
	)
}

// A packed job does not exist until it is sent.
func TestPackedJobDoesNotExistYet(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	ctx := t.Context()
	n, end := demo(ctx, func(n *cluster.Node) {
		jobs.Handle(n, func(context.Context, *cluster.Msg[encode]) (video, error) { return video{}, nil })
	})
	defer end()
	row, err := jobs.Pack(ctx, n, "video-1", cluster.Any(), encode{})
	if err != nil {
		t.Fatal(err)
	}
	got.Println(row.Subject)
	_, err = jobs.Get(ctx, n, "video-1")
	got.Println(err)
	got.Want(t,
		"catga.demo.work.encode",
		"jobs: get: no such job",
	)
}

func TestInspectLinksTheDeadLetter(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	ctx := t.Context()
	n, end := demo(ctx, handleEncoding)
	defer end()
	if err := jobs.Start(ctx, n, "video-1", cluster.Any(), encode{}); err != nil {
		t.Fatal(err)
	}
	_, _ = jobs.Result[video](ctx, n, "video-1")

	detail, err := jobs.Inspect(ctx, n, "video-1")
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range detail.Timeline {
		fmt.Fprintf(&got, "%s %q\n", e.Type, e.Error)
	}
	letter, err := n.DeadLetters().Get(ctx, detail.DeadLetter)
	got.Println(letter.ID, err)
	got.Want(t,
		`created ""`,
		`attempt ""`,
		`error "no URL"`,
		`failed "no URL"`,
		"video-1 <nil>",
	)
}

func TestRetryWithChildrenRepairsAParent(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	ctx := t.Context()
	var repaired atomic.Bool
	n, end := demo(ctx, func(n *cluster.Node) {
		jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[encode]) (video, error) {
			if m.ID == "part" && !repaired.Load() {
				return video{}, cluster.Permanent(errors.New("the storage is down"))
			} else if m.ID == "part" {
				return video{Seconds: 90}, nil
			}
			if err := jobs.Start(ctx, n, "part", cluster.Any(), m.Body); err != nil {
				return video{}, err
			}
			if err := jobs.AwaitJobs(ctx, "part"); err != nil {
				return video{}, err
			}
			part, err := jobs.Result[video](ctx, n, "part")
			return part, cluster.Permanent(err)
		})
	})
	defer end()
	if err := jobs.Start(ctx, n, "movie", cluster.Any(), encode{"cats.mov"}); err != nil {
		t.Fatal(err)
	}
	_, err := jobs.Result[video](ctx, n, "movie")
	got.Println(err != nil)

	repaired.Store(true)
	if err := jobs.RetryWithChildren(ctx, n, "movie"); err != nil {
		t.Fatal(err)
	}
	movie, err := jobs.Result[video](ctx, n, "movie")
	got.Println(movie.Seconds, err)
	got.Want(t,
		"true",
		"90 <nil>",
	)
}
