package sqltx_test

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/sqltx"
)

// SendTx accepts a pgx.Tx, a GORM transaction or, as here, a *sql.Tx. It refuses a pool.
func ExampleDB_SendTx() {
	ctx := context.Background()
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
		panic(err)
	}
	tx, err := pool.BeginTx(ctx, nil)
	if err != nil {
		panic(err)
	}
	fmt.Println("pool refused:", db.SendTx(ctx, pool, cluster.Any(), orderPlaced{16}) != nil)
	if err := db.SendTx(ctx, tx, cluster.Any(), orderPlaced{17}); err != nil {
		panic(err)
	}
	if err := tx.Commit(); err != nil {
		panic(err)
	}
	fmt.Println("received order", <-received)
	// Output:
	// pool refused: true
	// received order 17
}

// The begin function determines the type of the transaction. With pgx, pass pool.Begin and take a pgx.Tx.
func ExampleOnceTx() {
	ctx := context.Background()
	node, end := newNode(ctx)
	defer end()
	pool := open()
	defer pool.Close()
	db := sqltx.New(node, "orders", pool, sqltx.Postgres)
	begin := func(ctx context.Context) (*sql.Tx, error) { return pool.BeginTx(ctx, nil) }
	bill := sqltx.OnceTx(db, "billing", begin, func(_ context.Context, _ *sql.Tx, m *cluster.Msg[orderPlaced]) error {
		fmt.Println("invoice for order", m.Body.ID)
		return nil
	})

	for range 2 { // The message is delivered twice.
		if err := bill(ctx, &cluster.Msg[orderPlaced]{ID: "17", Body: orderPlaced{17}}); err != nil {
			panic(err)
		}
	}
	// Output: invoice for order 17
}
