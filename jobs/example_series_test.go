package jobs_test

import (
	"context"
	"fmt"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/jobs"
)

type reindex struct{ Version int }

func (reindex) Kind() string { return "reindex" }

// The edits that arrive during a reindex lead to one more run, with the latest body.
func ExampleCoalesce() {
	ctx := context.Background()
	running, edited := make(chan bool, 2), make(chan bool)
	n, end := demo(ctx, func(n *cluster.Node) {
		jobs.Handle(n, func(_ context.Context, m *cluster.Msg[reindex]) (int, error) {
			fmt.Println("indexing version", m.Body.Version)
			running <- true
			<-edited
			return m.Body.Version, nil
		})
	})
	defer end()
	for version := 1; version <= 100; version++ {
		if err := jobs.Start(ctx, n, "reindex shop-5", cluster.Any(), reindex{version}, jobs.Coalesce()); err != nil {
			panic(err)
		}
		if version == 1 {
			<-running
		}
	}
	close(edited)
	fmt.Println(jobs.Result[int](ctx, n, "reindex shop-5"))
	// Output:
	// indexing version 1
	// indexing version 100
	// 100 <nil>
}

// Once the job has finished, its ID starts a new run.
func ExampleReusable() {
	ctx := context.Background()
	n, end := demo(ctx, func(n *cluster.Node) {
		jobs.Handle(n, func(_ context.Context, m *cluster.Msg[reindex]) (int, error) { return m.Body.Version, nil })
	})
	defer end()
	for version := range 2 {
		if err := jobs.Start(ctx, n, "reindex shop-5", cluster.Any(), reindex{version}, jobs.Reusable()); err != nil {
			panic(err)
		}
		fmt.Println(jobs.Result[int](ctx, n, "reindex shop-5"))
	}
	// Output:
	// 0 <nil>
	// 1 <nil>
}

// A packed job does not exist until it is sent.
func ExamplePack() {
	ctx := context.Background()
	n, end := demo(ctx, func(n *cluster.Node) {
		jobs.Handle(n, func(context.Context, *cluster.Msg[encode]) (video, error) { return video{}, nil })
	})
	defer end()
	row, err := jobs.Pack(ctx, n, "video-1", cluster.Any(), encode{})
	if err != nil {
		panic(err)
	}
	fmt.Println(row.Subject)
	_, err = jobs.Get(ctx, n, "video-1")
	fmt.Println(err)
	// Output:
	// catga.demo.work.encode
	// jobs: get: no such job
}

// The relay of an outbox starts the jobs that it has read from its table.
func ExampleSendPacked() {
	ctx := context.Background()
	n, end := demo(ctx, func(n *cluster.Node) {
		jobs.Handle(n, func(context.Context, *cluster.Msg[encode]) (video, error) { return video{Seconds: 90}, nil })
	})
	defer end()
	row, err := jobs.Pack(ctx, n, "video-1", cluster.Any(), encode{})
	if err != nil {
		panic(err)
	}
	if err := jobs.SendPacked(ctx, n, []cluster.Packed{row}); err != nil {
		panic(err)
	}
	fmt.Println(jobs.Result[video](ctx, n, "video-1"))
	// Output: {90} <nil>
}
