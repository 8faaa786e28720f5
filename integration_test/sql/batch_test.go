package sql_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/sqltx"
)

type countingTx struct {
	*sql.Tx
	statements int
}

func (tx *countingTx) ExecContext(ctx context.Context, statement string, args ...any) (sql.Result, error) {
	tx.statements++
	return tx.Tx.ExecContext(ctx, statement, args...)
}

func listOrders(n int, to cluster.Target) (items []jobs.BatchItem) {
	for order := range n {
		items = append(items, jobs.BatchItem{ID: fmt.Sprint("order ", order), To: to, Message: placed{order}})
	}
	return items
}

// commit runs f in a transaction that must succeed.
func (db *database) commit(t *testing.T, f func(*sql.Tx) error) {
	t.Helper()
	if err := db.transact(t.Context(), f); err != nil {
		t.Fatal(err)
	}
}

func TestBatchOfJobs(t *testing.T) {
	onEach(t, func(t *testing.T, db *database) {
		ctx, s, ran := t.Context(), newShop(t, db, natstest.Start(t).URL()), make(chan int, 100)
		n := s.join(t, "n", func(n *cluster.Node, db *sqltx.DB) {
			handleOrderJobs(func(order int) { ran <- order })(n, db)
			jobs.Handle(n, func(context.Context, *cluster.Msg[archived]) (int, error) { return 0, nil })
		})
		s.createTables(t)
		large := listOrders(7, nil)
		for i := range large {
			large[i].Message = archived{strings.Repeat("x", 500_000)}
		}
		for _, c := range []struct {
			items            []jobs.BatchItem
			statements, rows int
			err              string
		}{
			{nil, 0, 0, "<nil>"},
			{listOrders(100, nil), 1, 100, "<nil>"},
			{listOrders(4099, nil), 2, 4099, "<nil>"},
			{large, 2, 7, "<nil>"},
			{append(listOrders(2, nil), jobs.BatchItem{ID: "no message"}), 0, 0, "item 2"},
		} {
			err := db.transact(ctx, func(tx *sql.Tx) error {
				counted, rows := &countingTx{Tx: tx}, 0
				err := errors.Join(s.dbs[n].StartJobs(ctx, counted, c.items),
					tx.QueryRowContext(ctx, "SELECT count(*) FROM catga_outbox").Scan(&rows))
				if counted.statements != c.statements || rows != c.rows || !strings.Contains(fmt.Sprint(err), c.err) {
					t.Errorf("%d jobs: %d statements, %d rows, %v", len(c.items), counted.statements, rows, err)
				}
				return errRollBack
			})
			if !errors.Is(err, errRollBack) {
				t.Fatal(err)
			}
		}
		expectNoJob(t, n, "order 0")
		db.commit(t, func(tx *sql.Tx) error {
			return s.dbs[n].StartJobs(ctx, tx, listOrders(21, cluster.Key("k")), jobs.Label("shop", "7"))
		})
		if job, err := jobs.Get(ctx, n, "order 20"); job.Labels["shop"] != "7" {
			t.Errorf("got %+v, %v", job, err)
		}
		for want := range 21 {
			if got := <-ran; got != want {
				natstest.Violationf(t, "job %d ran instead of %d", got, want)
			}
		}
	})
}
