package cluster_test

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"sync"

	"github.com/catga/catga-go/cluster"
)

func ExampleAllowOffline() {
	d := newDemo()
	defer d.end()
	only := d.join("n1", greeter(nil))
	fmt.Println(only.Send(d.ctx, cluster.Others(), greeting{"anyone?"}, cluster.AllowOffline()))
	// Output: <nil>
}

type cursor struct{ X int }

func (cursor) Kind() string { return "cursor.moved" }

// With one handler slot, the messages of a sender are handled in order, so the latest position wins.
func ExampleAtMostOnce_latestWins() {
	d := newDemo()
	defer d.end()
	const moves = 1000
	shown := make(chan int, moves)
	n := d.join("n1", func(n *cluster.Node) {
		cluster.Handle(n, func(_ context.Context, m *cluster.Msg[cursor]) error {
			runtime.Gosched() // A concurrent handler would overtake this one here.
			shown <- m.Body.X
			return nil
		}, cluster.Concurrency(1))
	})
	for x := range moves {
		if err := n.Send(d.ctx, cluster.All(), cursor{x}, cluster.AtMostOnce()); err != nil {
			panic(err)
		}
	}
	var positions []int
	for range moves {
		positions = append(positions, <-shown)
	}
	fmt.Println("in order:", slices.IsSorted(positions))
	// Output: in order: true
}

type awaitChange struct{}

func (awaitChange) Kind() string   { return "change.await" }
func (awaitChange) Returns(string) {}

func ExampleCancelWithCaller() {
	d := newDemo()
	defer d.end()
	call, giveUp := context.WithCancel(d.ctx)
	defer giveUp()
	ended := make(chan error)
	d.join("server", func(n *cluster.Node) {
		cluster.HandleCall(n, func(ctx context.Context, _ *cluster.Msg[awaitChange]) (string, error) {
			giveUp() // as if the browser had gone away
			<-ctx.Done()
			ended <- ctx.Err()
			return "", ctx.Err()
		}, cluster.CancelWithCaller())
	})
	_, _ = cluster.Call(call, d.join("client", nil), cluster.Any(), awaitChange{})
	fmt.Println(<-ended)
	// Output: context canceled
}

// A follower that runs in another goroutine misses nothing if its start is fixed first.
func ExampleSince_fromNow() {
	d := newDemo()
	defer d.end()
	n := d.join("n1", nil)
	post := func(text string) {
		if err := n.Send(d.ctx, cluster.Topic("room.42"), greeting{text}); err != nil {
			panic(err)
		}
	}
	post("old")

	now := cluster.Since(0)
	for m, err := range cluster.Read[cluster.Raw](d.ctx, n, "room.42", cluster.Last(1)) {
		if err != nil {
			panic(err)
		}
		now = cluster.Since(m.Seq)
	}
	var follower sync.WaitGroup
	follower.Go(func() {
		for m, err := range cluster.Follow[greeting](d.ctx, n, "room.42", now) {
			if err != nil {
				panic(err)
			}
			fmt.Println(m.Body.Text)
			return
		}
	})
	post("new")
	follower.Wait()
	// Output: new
}
