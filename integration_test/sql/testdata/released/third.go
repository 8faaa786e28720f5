//go:build third || fifth || sixth

package main

import (
	"context"
	"database/sql"
	"log"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/sqltx"
)

// This file puts what the third release has added into the outbox: jobs, events and messages for a lane.

func init() { features["third"] = newThirdRelease }

type (
	invoice struct{ Version int }
	shipped struct{ Order int }
	printed struct{}
)

func (invoice) Kind() string { return "invoice" }
func (shipped) Kind() string { return "order.shipped" }
func (printed) Kind() string { return "printed" }

func newThirdRelease(ctx context.Context, node *cluster.Node, db *sqltx.DB) (enqueue func(*sql.Tx), verify func()) {
	db.EnableJobs()
	jobs.Handle(node, func(_ context.Context, m *cluster.Msg[invoice]) (int, error) { return m.Body.Version, nil })
	events, lanes := make(chan int, 10), make(chan string, 10)
	cluster.Subscribe(node, "billing", sqltx.Once(db, func(_ context.Context, _ *sql.Tx, m *cluster.Msg[shipped]) error {
		events <- m.Body.Order
		return nil
	}))
	cluster.Handle(node, func(_ context.Context, m *cluster.Msg[printed]) error {
		lanes <- m.Lane
		return nil
	}, cluster.PerLane(nil))
	enqueue = func(tx *sql.Tx) {
		check(db.StartJob(ctx, tx, "plain", cluster.Any(), invoice{1}, jobs.Label("customer", "17")))
		check(db.StartJob(ctx, tx, "coalesced", cluster.Any(), invoice{2}, jobs.Coalesce()))
		check(db.Send(ctx, tx, cluster.Subscribers(), shipped{1}, cluster.OrderingKey("customer")))
		check(db.Send(ctx, tx, cluster.Subscribers(), shipped{2}, cluster.OrderingKey("customer")))
		check(db.Send(ctx, tx, cluster.Lane("tenant"), printed{}))
	}
	verify = func() {
		expect("the result of a job", must(jobs.Result[int](ctx, node, "plain")), 1)
		expect("the label of a job", must(jobs.Get(ctx, node, "plain")).Labels["customer"], "17")
		expect("the result of a coalesced job", must(jobs.Result[int](ctx, node, "coalesced")), 2)
		expect("the first event", receive(ctx, events), 1)
		expect("the second event", receive(ctx, events), 2)
		expect("the lane", receive(ctx, lanes), "tenant")
	}
	return enqueue, verify
}

func receive[T any](ctx context.Context, c <-chan T) (v T) {
	select {
	case v = <-c:
	case <-ctx.Done():
	}
	return v
}

func expect[T comparable](what string, got, want T) {
	if got != want {
		log.Fatalf("%s is %v, want %v", what, got, want)
	}
}
