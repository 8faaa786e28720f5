// Released is a node that the tests build against a release and against the working tree.
//
//	released before|after NATS_URL SQLITE_DSN RELEASE
//
// RELEASE is "second", "third", "fifth" or "sixth", and says whose features the node uses.
package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	_ "github.com/mattn/go-sqlite3"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/sqltx"
)

const orders = 6

type placed struct{ Order int }

func (placed) Kind() string { return "order.placed" }

// The other files add the features of their releases.
var features = map[string]func(context.Context, *cluster.Node, *sqltx.DB) (enqueue func(*sql.Tx), verify func()){}

// beforeCrash waits for what a feature must have done before the first node crashes.
var beforeCrash = func() {}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	before := os.Args[1] == "before"
	nc := must(cluster.Dial(ctx, os.Args[2]))
	node := must(cluster.New(nc, cluster.Config{Cluster: "shop", Node: os.Args[1]}))
	db := must(sql.Open("sqlite3", os.Args[3]))
	txdb := sqltx.New(node, "main", db, sqltx.SQLite)
	once := sqltx.Once(txdb, func(ctx context.Context, tx *sql.Tx, m *cluster.Msg[placed]) error {
		_, err := tx.ExecContext(ctx, "INSERT INTO effects (id) VALUES (?)", m.Body.Order)
		return err
	})
	handled := make(chan int, 100)
	cluster.Handle(node, func(ctx context.Context, m *cluster.Msg[placed]) error {
		if err := once(ctx, m); err != nil {
			return err
		}
		handled <- m.Body.Order
		if before {
			select {} // The message is never acknowledged, so the next node gets it again.
		}
		return nil
	})
	enqueue, verify := func(*sql.Tx) {}, func() {}
	if add := features[os.Args[4]]; add != nil {
		enqueue, verify = add(ctx, node, txdb)
	}
	await := func(order int) {
		for {
			select {
			case got := <-handled:
				if got == order {
					return
				}
			case <-ctx.Done():
				log.Fatalf("order %d was not handled", order)
			}
		}
	}
	if !before {
		// This node does not call CreateTables, like a service whose migrations created the tables.
		check(node.Join(ctx))
		await(orders)
		verify()
		check(node.Leave(ctx))
		return
	}

	check(errors.Join(txdb.CreateTables(ctx), node.Join(ctx)))
	send := func(first, last int) *sql.Tx {
		tx := must(db.BeginTx(ctx, nil))
		for order := first; order <= last; order++ {
			check(txdb.Send(ctx, tx, cluster.Key("customer"), placed{order}, cluster.ID(fmt.Sprint("order-", order))))
		}
		return tx
	}
	check(send(1, 1).Commit())
	await(1)
	beforeCrash()
	tx := send(2, orders)
	enqueue(tx)
	nc.Close() // The remaining messages stay in the outbox.
	check(tx.Commit())
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}
