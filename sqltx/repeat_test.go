package sqltx_test

import (
	"context"
	"database/sql"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/natstest/fakesql"
	"github.com/catga/catga-go/sqltx"
)

// The database fails after the relay has sent its rows, and returns after the deduplication window.
func TestRepeatedRowKeepsANewerReminder(t *testing.T) {
	natstest.Heavy(t)
	clustertest.FakeTime(t, func(t *testing.T) {
		ctx, c := t.Context(), clustertest.New(t)
		check := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}

		var isDown, hasFailed atomic.Bool
		pool := sql.OpenDB(fakesql.NewWithFaults(func(statement string) error {
			if strings.HasPrefix(statement, "DELETE FROM catga_outbox") && !hasFailed.Swap(true) {
				isDown.Store(true)
			}
			if isDown.Load() {
				return errors.New("the database is down")
			}
			return nil
		}))
		t.Cleanup(func() { _ = pool.Close() })
		var db *sqltx.DB
		node := c.Node("orders", func(n *cluster.Node) {
			db = sqltx.New(n, "orders", pool, sqltx.Postgres)
			cluster.Handle(n, func(context.Context, *cluster.Msg[orderPlaced]) error { return nil })
		})

		tx, err := pool.BeginTx(ctx, nil)
		check(err)
		later := cluster.After(time.Hour)
		check(db.Send(ctx, tx, cluster.Any(), orderPlaced{1}, cluster.ID("moved"), later))
		check(db.Send(ctx, tx, cluster.Any(), orderPlaced{2}, cluster.ID("canceled"), later))
		check(tx.Commit())
		time.Sleep(2 * time.Second) // The relay sends the rows.

		check(node.Send(ctx, cluster.Any(), orderPlaced{3}, cluster.ID("moved"), later))
		check(node.Cancel(ctx, "canceled"))
		time.Sleep(3 * time.Minute) // The deduplication window ends.
		isDown.Store(false)
		c.Settle()
		c.Advance(2 * time.Hour)

		var got []int
		for _, run := range clustertest.Handled[orderPlaced](c) {
			got = append(got, run.Body.ID)
		}
		if want := []int{3}; !slices.Equal(got, want) {
			t.Errorf("the handler got %v, want %v", got, want)
		}
	})
}
