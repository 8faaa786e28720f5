package sql_test

import (
	"database/sql"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// newCountingDatabase also returns how many statements PostgreSQL has logged for the database. They include BEGIN, COMMIT
// and the pings of the driver.
func newCountingDatabase(t *testing.T) (_ *database, count func() int) {
	t.Helper()
	db := newPostgresDatabase(t)
	_, name, _ := strings.Cut(db.Name, "dbname=")
	return opened(t, source{db.source.Driver, db.Name + " log_statement=all"}), func() int {
		return db.server.log.Count("[" + name + "] LOG:")
	}
}

func TestStatementsAfterOneSend(t *testing.T) {
	t.Parallel()
	for name, commit := range map[string]bool{"commit": true, "rollback": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db, count := newCountingDatabase(t)
			db.exec(t, db.dialect().Schema())
			s := newShop(t, db, natstest.Start(t).URL())
			got := make(chan *cluster.Msg[placed], 1)
			n := s.join(t, "n", handlePlaced(got))
			time.Sleep(4 * time.Second) // A new relay polls more often.
			before := count()
			s.send(t, n, commit, cluster.Any(), placed{1})
			time.Sleep(10 * time.Second) // The target is for this period.
			statements := count() - before
			t.Logf("%d statements in 10 s", statements)
			if statements < 3 || statements > 60 {
				t.Errorf("%d statements in 10 s, want 3 to 60", statements)
			}
			if commit {
				expectOrders(t, got, 1)
			}
		})
	}
}

// TestLatencyAfterCommit logs the median for transactions that continue for some time after their Send.
func TestLatencyAfterCommit(t *testing.T) {
	natstest.Slow(t)
	db := newPostgresDatabase(t)
	s := newShop(t, db, natstest.Start(t).URL())
	got := make(chan *cluster.Msg[placed], 1)
	n := s.join(t, "n", handlePlaced(got))
	s.createTables(t)
	for _, open := range []time.Duration{0, 50 * time.Millisecond, 300 * time.Millisecond} {
		var took []time.Duration
		for i := range time.Duration(41) {
			time.Sleep((60 + i) * time.Millisecond) // The sends must not be in step with the polls.
			err := db.transact(t.Context(), func(tx *sql.Tx) error {
				err := s.dbs[n].Send(t.Context(), tx, cluster.Any(), placed{})
				time.Sleep(open * (80 + i) / 100) // This stands for the rest of the transaction.
				return err
			})
			if err != nil {
				t.Fatal(err)
			}
			committed := time.Now()
			<-got
			took = append(took, time.Since(committed))
		}
		slices.Sort(took)
		median := took[len(took)/2]
		t.Logf("commit %v after Send: the handler starts after %v", open, median)
		if median > 250*time.Millisecond {
			natstest.Latef(t, "messages wait for the idle poll")
		}
	}
}
