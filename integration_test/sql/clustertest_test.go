package sql_test

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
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
	c.Reset()
	sendAndSettle(rounds+3, cluster.ID("weekly"))
}

func TestAssertionsSeeTransactions(t *testing.T) {
	onEach(t, func(t *testing.T, db *database) { testJobsInTestKit(t, db.dialect(), db.DB, db.transact) })
}

func joinTestKit(t *testing.T, c *clustertest.Cluster, d sqltx.Dialect, pool *sql.DB) (n *cluster.Node, db *sqltx.DB) {
	t.Helper()
	n = c.Node("n", func(n *cluster.Node) {
		db = sqltx.New(n, "main", pool, d)
		handleOrderJobs(func(int) {})(n, db)
		if err := db.CreateTables(t.Context()); err != nil {
			t.Fatal(err)
		}
	})
	return n, db
}

// testJobsInTestKit starts a batch and cancels a job with the transactions of one library.
func testJobsInTestKit[Tx any](t *testing.T, d sqltx.Dialect, pool *sql.DB, transact func(context.Context, func(Tx) error) error) {
	ctx, c := t.Context(), clustertest.New(t)
	n, db := joinTestKit(t, c, d, pool)
	items := listOrders(3, nil)
	items[1].To = cluster.Key("k")
	items[2].Options = []cluster.SendOption{cluster.After(time.Hour)}
	checkSent := func(sent []clustertest.Sending[placed]) {
		if sent[0].ID != "order 0" || sent[1].To != "Key(k)" || time.Until(sent[2].Sent).Round(time.Hour) != time.Hour {
			t.Errorf("sent %#v", sent)
		}
	}
	for _, outcome := range []error{errRollBack, nil} {
		clustertest.RequireNotSent[placed](c)
		err := transact(ctx, func(tx Tx) error {
			clustertest.RequireNotSentTx[placed](c, tx)
			if err := errors.Join(db.CancelJob(ctx, tx, "unknown"), db.StartJobs(ctx, tx, items)); err != nil {
				return err
			}
			checkSent(clustertest.RequireSentTx(c, tx, placed{0}, placed{1}, placed{2}))
			return outcome
		})
		if !errors.Is(err, outcome) {
			t.Fatal(err)
		}
	}
	checkSent(clustertest.RequireSent(c, placed{0}, placed{1}, placed{2}))
	if err := transact(ctx, func(tx Tx) error { return db.CancelJob(ctx, tx, "order 2") }); err != nil {
		t.Fatal(err)
	}
	c.Advance(2 * time.Hour)
	expectState(t, n, "order 1", jobs.Done)
	expectState(t, n, "order 2", jobs.Canceled)
}

func TestParallelTestOnTheSameTablesIsRefused(t *testing.T) {
	natstest.Scenario(t)
	db := newSQLite(t)
	joinTestKit(t, clustertest.New(t), sqltx.SQLite, db.DB)
	db.awaitClaim(t)

	_, second := joinTestKit(t, clustertest.New(t), sqltx.SQLite, db.DB)
	err := db.transact(t.Context(), func(tx *sql.Tx) error { return second.StartJobs(t.Context(), tx, listOrders(1, nil)) })
	if err == nil || !strings.Contains(err.Error(), rivalError) {
		t.Errorf("StartJobs() = %v, want an error with %q", err, rivalError)
	}
}
