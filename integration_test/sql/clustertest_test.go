package sql_test

import (
	"context"
	"database/sql"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/sqltx"
)

// TestClustertestCoversTheTables checks that Settle waits for the outbox, and that Advance ages the inbox.
func TestClustertestCoversTheTables(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	c, db := clustertest.New(t), newSQLite(t)
	var txdb *sqltx.DB
	var runs atomic.Int32
	c.Node("shop-1", func(n *cluster.Node) {
		txdb = sqltx.New(n, "main", db.DB, sqltx.SQLite)
		if err := txdb.CreateTables(t.Context()); err != nil {
			t.Fatal(err)
		}
		cluster.Handle(n, sqltx.Once(txdb, func(context.Context, *sql.Tx, *cluster.Msg[placed]) error {
			runs.Add(1)
			return nil
		}))
	})
	sendAndSettle := func(wantRuns int32, opts ...cluster.SendOption) {
		t.Helper()
		tx, err := db.BeginTx(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		if err := txdb.Send(t.Context(), tx, cluster.Any(), placed{}, opts...); err != nil {
			t.Fatal(err)
		}
		if err := tx.Commit(); err != nil {
			t.Fatal(err)
		}
		c.Settle()
		if got := runs.Load(); got != wantRuns {
			t.Fatalf("the handler has run %d times, want %d", got, wantRuns)
		}
	}
	const rounds, day = 30, 24 * time.Hour
	for i := range int32(rounds) {
		sendAndSettle(i + 1)
	}
	c.Advance(30 * day)
	sendAndSettle(rounds+1, cluster.ID("weekly"))
	c.Advance(6 * day)
	sendAndSettle(rounds+1, cluster.ID("weekly"))
	c.Advance(2 * day)
	sendAndSettle(rounds+2, cluster.ID("weekly"))
}
