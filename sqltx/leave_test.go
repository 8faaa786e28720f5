package sqltx_test

import (
	"context"
	"database/sql"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/natstest/fakesql"
	"github.com/catga/catga-go/sqltx"
)

// leaveDuring commits a row, and calls Leave during the statement with a prefix, which takes the given time. It returns
// how long Leave took, and whether the row has remained.
func leaveDuring(t *testing.T, prefix string, delay time.Duration) (took time.Duration, remains bool) {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	begun := make(chan struct{}, 1)
	pool := sql.OpenDB(fakesql.NewWithFaults(func(statement string) error {
		if strings.HasPrefix(statement, prefix) {
			begun <- struct{}{}
			time.Sleep(delay) // The time is fake.
		}
		return nil
	}))
	defer pool.Close()

	node, err := cluster.New(natstest.Memory(t).Dial(t), cluster.Config{Cluster: "shop", Node: "orders-1"})
	check(err)
	defer node.Close()
	db := sqltx.New(node, "orders", pool, sqltx.Postgres)
	cluster.Handle(node, func(context.Context, *cluster.Msg[orderPlaced]) error { return nil })
	check(node.Join(t.Context()))

	tx, err := pool.BeginTx(t.Context(), nil)
	check(err)
	check(db.Send(t.Context(), tx, cluster.Any(), orderPlaced{1}))
	check(tx.Commit())

	<-begun
	began := time.Now()
	check(node.Leave(t.Context()))
	took = time.Since(began)

	var id int64
	remains = pool.QueryRowContext(t.Context(), "SELECT id FROM catga_outbox").Scan(&id) == nil
	return took, remains
}

func TestLeaveFinishesThePage(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		if _, remains := leaveDuring(t, "DELETE FROM catga_outbox", 800*time.Millisecond); remains {
			t.Error("a row that was sent is still in the outbox after Leave, so the next relay repeats it")
		}
	})
}

func TestLeaveAbandonsADatabaseThatHangs(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		// In a transaction, database/sql would wait for a mutex, which stops the fake clock.
		if took, _ := leaveDuring(t, "SELECT id, subject", time.Minute); took > 2500*time.Millisecond {
			t.Errorf("Leave took %v, want at most 2.5s", took)
		}
		time.Sleep(time.Minute) // The abandoned statement returns, in fake time.
	})
}
