package sqltx_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/sqltx"
)

// The job exists as soon as the transaction has committed.
func ExampleDB_StartJob() {
	ctx := context.Background()
	node, end := newNode(ctx)
	defer end()
	pool := open()
	defer pool.Close()
	db := sqltx.New(node, "orders", pool, sqltx.Postgres)
	db.EnableJobs()
	jobs.Handle(node, func(_ context.Context, m *cluster.Msg[orderPlaced]) (string, error) {
		return fmt.Sprint("invoice for order ", m.Body.ID), nil
	})
	if err := node.Join(ctx); err != nil {
		panic(err)
	}
	tx, err := pool.BeginTx(ctx, nil)
	if err != nil {
		panic(err)
	}
	defer func() { _ = tx.Rollback() }()
	if err := db.StartJob(ctx, tx, "invoice-17", cluster.Any(), orderPlaced{17}); err != nil {
		panic(err)
	}
	_, err = jobs.Get(ctx, node, "invoice-17")
	fmt.Println(err)
	if err := tx.Commit(); err != nil {
		panic(err)
	}
	fmt.Println(jobs.Result[string](ctx, node, "invoice-17"))
	// Output:
	// jobs: get: no such job
	// invoice for order 17 <nil>
}

// The node answers the lookups with which other nodes find the jobs in its outbox.
func ExampleDB_EnableJobs() {
	ctx := context.Background()
	node, end := newNode(ctx)
	defer end()
	pool := open()
	defer pool.Close()
	sqltx.New(node, "orders", pool, sqltx.Postgres).EnableJobs()
	if err := node.Join(ctx); err != nil {
		panic(err)
	}
	fmt.Println(node.Self().Kinds)
	// Output: [catga.outbox.orders]
}

// One statement writes all the jobs.
func ExampleDB_StartJobs() {
	ctx := context.Background()
	node, end := newNode(ctx)
	defer end()
	pool := open()
	defer pool.Close()
	db := sqltx.New(node, "orders", pool, sqltx.Postgres)
	db.EnableJobs()
	jobs.Handle(node, func(_ context.Context, m *cluster.Msg[orderPlaced]) (string, error) {
		return fmt.Sprint("invoice for order ", m.Body.ID), nil
	})
	if err := node.Join(ctx); err != nil {
		panic(err)
	}
	tx, err := pool.BeginTx(ctx, nil)
	if err != nil {
		panic(err)
	}
	defer func() { _ = tx.Rollback() }()
	items := []jobs.BatchItem{
		{ID: "invoice-17", Message: orderPlaced{17}},
		{ID: "invoice-18", Message: orderPlaced{18}},
	}
	if err := db.StartJobs(ctx, tx, items); err != nil {
		panic(err)
	}
	if err := tx.Commit(); err != nil {
		panic(err)
	}
	for _, item := range items {
		fmt.Println(jobs.Result[string](ctx, node, item.ID))
	}
	// Output:
	// invoice for order 17 <nil>
	// invoice for order 18 <nil>
}

// The invoice is canceled only if the order is deleted.
func ExampleDB_CancelJob() {
	ctx := context.Background()
	node, end := newNode(ctx)
	defer end()
	pool := open()
	defer pool.Close()
	db := sqltx.New(node, "orders", pool, sqltx.Postgres)
	db.EnableJobs()
	jobs.Handle(node, func(_ context.Context, m *cluster.Msg[orderPlaced]) (string, error) {
		return fmt.Sprint("invoice for order ", m.Body.ID), nil
	})
	if err := node.Join(ctx); err != nil {
		panic(err)
	}
	if err := jobs.Start(ctx, node, "invoice-17", cluster.Any(), orderPlaced{17}, cluster.After(time.Hour)); err != nil {
		panic(err)
	}
	tx, err := pool.BeginTx(ctx, nil)
	if err != nil {
		panic(err)
	}
	defer func() { _ = tx.Rollback() }()
	if _, err := tx.ExecContext(ctx, "DELETE FROM orders WHERE id = 17"); err != nil {
		panic(err)
	}
	if err := db.CancelJob(ctx, tx, "invoice-17"); err != nil {
		panic(err)
	}
	if err := tx.Commit(); err != nil {
		panic(err)
	}
	_, err = jobs.Result[string](ctx, node, "invoice-17")
	fmt.Println(errors.Is(err, jobs.ErrCanceled))
	// Output: true
}
