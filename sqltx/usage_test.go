package sqltx_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/natstest/fakesql"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/sqltx"
)

func TestMain(m *testing.M) { natstest.Main(m) }

type orderPlaced struct{ ID int }

func (orderPlaced) Kind() string { return "order.placed" }

// open opens the database, as sql.Open("pgx", os.Getenv("DATABASE_URL")) does.
func open() *sql.DB { return sql.OpenDB(fakesql.New()) }

// newNode returns a node on a NATS in this process, and a function that ends both.
func newNode(ctx context.Context) (*cluster.Node, func()) {
	srv, err := embedded.Start(ctx, embedded.Config{})
	if err != nil {
		panic(err)
	}
	node, err := cluster.New(srv.Conn(), cluster.Config{Cluster: "shop", Node: "orders-1"})
	if err != nil {
		panic(err)
	}
	return node, func() {
		_ = node.Close()
		_ = srv.Close()
	}
}

// An order and the message about it are stored together or not at all.
func TestSendNeedsACommit(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	ctx := t.Context()
	node, end := newNode(ctx)
	defer end()
	sqlDB := open()
	defer sqlDB.Close()
	db := sqltx.New(node, "orders", sqlDB, sqltx.Postgres)
	told := make(chan int, 2)
	cluster.Handle(node, func(_ context.Context, m *cluster.Msg[orderPlaced]) error {
		told <- m.Body.ID
		return nil
	})
	if err := node.Join(ctx); err != nil {
		t.Fatal(err)
	}
	if err := db.CreateTables(ctx); err != nil {
		t.Fatal(err)
	}
	place := func(id int, paid bool) error {
		tx, err := sqlDB.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		defer func() { _ = tx.Rollback() }()
		if _, err := tx.ExecContext(ctx, "INSERT INTO orders (id) VALUES ($1)", id); err != nil {
			return err
		}
		if err := db.Send(ctx, tx, cluster.Key("customer-5"), orderPlaced{id}); err != nil {
			return err
		}
		if !paid {
			return fmt.Errorf("order %d is not paid", id)
		}
		return tx.Commit()
	}
	got.Println(place(1, false))
	got.Println(place(2, true))
	got.Println("told about order", <-told)
	got.Want(t,
		"order 1 is not paid",
		"<nil>",
		"told about order 2",
	)
}

// A message is delivered twice, for instance because its node was cut off from NATS. The stock changes once.
func TestOnceSkipsARedelivery(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	ctx := t.Context()
	node, end := newNode(ctx)
	defer end()
	sqlDB := open()
	defer sqlDB.Close()
	db := sqltx.New(node, "orders", sqlDB, sqltx.Postgres)
	handle := sqltx.Once(db, func(ctx context.Context, tx *sql.Tx, m *cluster.Msg[orderPlaced]) error {
		got.Println("one article less for order", m.Body.ID)
		_, err := tx.ExecContext(ctx, "UPDATE stock SET articles = articles - 1")
		return err
	})
	cluster.Handle(node, handle)

	m := &cluster.Msg[orderPlaced]{ID: "17", Body: orderPlaced{17}} // as the node would pass it
	got.Println(handle(ctx, m))
	got.Println(handle(ctx, m))
	got.Want(t,
		"one article less for order 17",
		"<nil>",
		"<nil>",
	)
}

// Billing and shipping share a database, and each must handle every order once.
func TestOnceAsSeparatesConsumers(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	ctx := t.Context()
	node, end := newNode(ctx)
	defer end()
	sqlDB := open()
	defer sqlDB.Close()
	db := sqltx.New(node, "orders", sqlDB, sqltx.Postgres)
	bill := sqltx.OnceAs(db, "billing", func(_ context.Context, _ *sql.Tx, m *cluster.Msg[orderPlaced]) error {
		got.Println("invoice for order", m.Body.ID)
		return nil
	})
	ship := sqltx.OnceAs(db, "shipping", func(_ context.Context, _ *sql.Tx, m *cluster.Msg[orderPlaced]) error {
		got.Println("parcel for order", m.Body.ID)
		return nil
	})

	// Each service passes its handler to cluster.Handle. Here, a broadcast is delivered to both of them twice.
	m := &cluster.Msg[orderPlaced]{ID: "17", Body: orderPlaced{17}}
	for range 2 {
		if err := errors.Join(bill(ctx, m), ship(ctx, m)); err != nil {
			t.Fatal(err)
		}
	}
	got.Want(t,
		"invoice for order 17",
		"parcel for order 17",
	)
}

// SendTx accepts a pgx.Tx, a GORM transaction or, as here, a *sql.Tx. It refuses a pool.
func TestSendTxRefusesAPool(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	ctx := t.Context()
	node, end := newNode(ctx)
	defer end()
	pool := open()
	defer pool.Close()
	db := sqltx.New(node, "orders", pool, sqltx.Postgres) // With pgx, pass stdlib.OpenDBFromPool(pool).
	received := make(chan int, 1)
	cluster.Handle(node, func(_ context.Context, m *cluster.Msg[orderPlaced]) error {
		received <- m.Body.ID
		return nil
	})
	if err := node.Join(ctx); err != nil {
		t.Fatal(err)
	}
	tx, err := pool.BeginTx(ctx, nil)
	if err != nil {
		t.Fatal(err)
	}
	got.Println("pool refused:", db.SendTx(ctx, pool, cluster.Any(), orderPlaced{16}) != nil)
	if err := db.SendTx(ctx, tx, cluster.Any(), orderPlaced{17}); err != nil {
		t.Fatal(err)
	}
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	got.Println("received order", <-received)
	got.Want(t,
		"pool refused: true",
		"received order 17",
	)
}

// The begin function determines the type of the transaction. With pgx, pass pool.Begin and take a pgx.Tx.
func TestOnceTxSkipsARedelivery(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	ctx := t.Context()
	node, end := newNode(ctx)
	defer end()
	pool := open()
	defer pool.Close()
	db := sqltx.New(node, "orders", pool, sqltx.Postgres)
	begin := func(ctx context.Context) (*sql.Tx, error) { return pool.BeginTx(ctx, nil) }
	bill := sqltx.OnceTx(db, "billing", begin, func(_ context.Context, _ *sql.Tx, m *cluster.Msg[orderPlaced]) error {
		got.Println("invoice for order", m.Body.ID)
		return nil
	})

	for range 2 { // The message is delivered twice.
		if err := bill(ctx, &cluster.Msg[orderPlaced]{ID: "17", Body: orderPlaced{17}}); err != nil {
			t.Fatal(err)
		}
	}
	got.Want(t, "invoice for order 17")
}

// The job exists as soon as the transaction has committed.
func TestJobExistsAfterTheCommit(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	ctx := t.Context()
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
		t.Fatal(err)
	}
	tx, err := pool.BeginTx(ctx, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = tx.Rollback() }()
	if err := db.StartJob(ctx, tx, "invoice-17", cluster.Any(), orderPlaced{17}); err != nil {
		t.Fatal(err)
	}
	_, err = jobs.Get(ctx, node, "invoice-17")
	got.Println(err)
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	got.Println(jobs.Result[string](ctx, node, "invoice-17"))
	got.Want(t,
		"jobs: get: no such job",
		"invoice for order 17 <nil>",
	)
}

// The node answers the lookups with which other nodes find the jobs in its outbox.
func TestEnableJobsRegistersAHandler(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	ctx := t.Context()
	node, end := newNode(ctx)
	defer end()
	pool := open()
	defer pool.Close()
	sqltx.New(node, "orders", pool, sqltx.Postgres).EnableJobs()
	if err := node.Join(ctx); err != nil {
		t.Fatal(err)
	}
	got.Println(node.Self().Kinds)
	got.Want(t, "[catga.outbox.orders]")
}

// One statement writes all the jobs.
func TestStartJobsStartsEveryItem(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	ctx := t.Context()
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
		t.Fatal(err)
	}
	tx, err := pool.BeginTx(ctx, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = tx.Rollback() }()
	items := []jobs.BatchItem{
		{ID: "invoice-17", Message: orderPlaced{17}},
		{ID: "invoice-18", Message: orderPlaced{18}},
	}
	if err := db.StartJobs(ctx, tx, items); err != nil {
		t.Fatal(err)
	}
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	for _, item := range items {
		got.Println(jobs.Result[string](ctx, node, item.ID))
	}
	got.Want(t,
		"invoice for order 17 <nil>",
		"invoice for order 18 <nil>",
	)
}

// The invoice is canceled only if the order is deleted.
func TestCancelJobAppliesAfterTheCommit(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	ctx := t.Context()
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
		t.Fatal(err)
	}
	if err := jobs.Start(ctx, node, "invoice-17", cluster.Any(), orderPlaced{17}, cluster.After(time.Hour)); err != nil {
		t.Fatal(err)
	}
	tx, err := pool.BeginTx(ctx, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = tx.Rollback() }()
	if _, err := tx.ExecContext(ctx, "DELETE FROM orders WHERE id = 17"); err != nil {
		t.Fatal(err)
	}
	if err := db.CancelJob(ctx, tx, "invoice-17"); err != nil {
		t.Fatal(err)
	}
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	_, err = jobs.Result[string](ctx, node, "invoice-17")
	got.Println(errors.Is(err, jobs.ErrCanceled))
	got.Want(t, "true")
}
