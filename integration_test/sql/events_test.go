package sql_test

import (
	"context"
	"database/sql"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/sqltx"
)

type (
	cartFilled  struct{ Step int }
	cartEmptied struct{ Step int }
)

func (cartFilled) Kind() string  { return "cart.filled" }
func (cartEmptied) Kind() string { return "cart.emptied" }

// TestEventsPassTheOutboxAndTheInbox publishes events of one key and two kinds to two groups that share the database.
func TestEventsPassTheOutboxAndTheInbox(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	c, db, groups := clustertest.New(t), newSQLite(t), []string{"billing", "mail"}
	var txdb *sqltx.DB
	var mu sync.Mutex
	steps := map[string][]int{}
	record := func(group string, step int) error {
		mu.Lock()
		defer mu.Unlock()
		steps[group] = append(steps[group], step)
		return nil
	}
	n := c.Node("shop-1", func(n *cluster.Node) {
		txdb = sqltx.New(n, "main", db.DB, sqltx.SQLite)
		if err := txdb.CreateTables(t.Context()); err != nil {
			t.Fatal(err)
		}
		for _, group := range groups {
			cluster.Subscribe(n, group, sqltx.Once(txdb, func(_ context.Context, _ *sql.Tx, m *cluster.Msg[cartFilled]) error {
				return record(m.Group, m.Body.Step)
			}))
			cluster.Subscribe(n, group, sqltx.Once(txdb, func(_ context.Context, _ *sql.Tx, m *cluster.Msg[cartEmptied]) error {
				return record(m.Group, m.Body.Step)
			}))
		}
	})
	tx, err := db.BeginTx(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	var want []int
	for step := range 10 {
		want = append(want, step)
		event := []cluster.Message{cartFilled{step}, cartEmptied{step}}[step%2]
		if err := txdb.Send(t.Context(), tx, cluster.Subscribers(), event, cluster.OrderingKey("cart-1")); err != nil {
			t.Fatal(err)
		}
	}
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	c.Settle()
	if err := n.RewindGroup(t.Context(), "billing", time.Time{}); err != nil { // The inbox recognizes the repeats.
		t.Fatal(err)
	}
	c.Settle()
	mu.Lock()
	defer mu.Unlock()
	for _, group := range groups {
		if !slices.Equal(steps[group], want) {
			natstest.Violationf(t, "%s applied the steps %v", group, steps[group])
		}
	}
}
