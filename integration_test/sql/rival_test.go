package sql_test

import (
	"database/sql"
	"errors"
	"strings"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

const rivalWarning = "another cluster relays the same catga_outbox"

// migrate creates the tables before any node runs.
func (db *database) migrate(t *testing.T) {
	t.Helper()
	db.exec(t, strings.Split(strings.TrimSuffix(db.dialect().Schema(), ";\n"), ";\n")...)
}

func TestTwoClustersNameEachOther(t *testing.T) {
	t.Parallel()
	onEach(t, func(t *testing.T, db *database) {
		db.migrate(t)
		first, second := newShop(t, db, natstest.Start(t).URL()), newShop(t, db, natstest.Start(t).URL())
		got := make(chan *cluster.Msg[placed], 1)
		a, b := first.join(t, "a", handlePlaced(got)), second.join(t, "b", handlePlaced(got))
		// A rollback looks like a stolen row, so the relays do not wait for their periodic check.
		first.send(t, a, false, cluster.Any(), placed{})
		second.send(t, b, false, cluster.Any(), placed{})
		first.log.Await(t, `other="shop/b (sqltx.main, pid `)
		second.log.Await(t, `other="shop/a (sqltx.main, pid `)
		first.log.Await(t, rivalWarning)
	})
}

// Neither a failover nor a restart on a new NATS server, as in development or after a restore, is a second cluster.
func TestSuccessorIsNoRival(t *testing.T) {
	onEach(t, func(t *testing.T, db *database) {
		db.migrate(t)
		ctx, got := t.Context(), make(chan *cluster.Msg[placed], 10)
		s := newShop(t, db, natstest.Start(t).URL())
		n := s.join(t, "n", handlePlaced(got))
		for order, url := range []string{s.url, natstest.Start(t).URL()} {
			s.send(t, n, true, cluster.Any(), placed{10})
			expectOrders(t, got, 10)
			db.awaitRelayed(t)
			db.commit(t, func(tx *sql.Tx) error {
				return errors.Join(s.dbs[n].Send(ctx, tx, cluster.Any(), placed{order}), n.Leave(ctx))
			})
			s.url = url
			n = s.join(t, "n", handlePlaced(got))
			expectOrders(t, got, order)
		}
		db.awaitRelayed(t)
		if s.log.Count(rivalWarning) > 0 {
			t.Error("a predecessor counts as a rival")
		}
	})
}
