package sql_test

import (
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/sqltx"
)

const rivalError = "another cluster relays the same catga_outbox"

// migrate creates the tables before any node runs.
func (db *database) migrate(t *testing.T) {
	t.Helper()
	db.exec(t, strings.Split(strings.TrimSuffix(db.dialect().Schema(), ";\n"), ";\n")...)
}

// trySend sends an order in a transaction of its own, which it commits even after an error.
func (s *shop) trySend(t *testing.T, n *cluster.Node, order int) (err error) {
	t.Helper()
	s.db.commit(t, func(tx *sql.Tx) error {
		err = s.dbs[n].Send(t.Context(), tx, cluster.Any(), placed{order})
		return nil
	})
	return err
}

// awaitClaim waits until a relay has stored its claim.
func (db *database) awaitClaim(t *testing.T) {
	t.Helper()
	natstest.Eventually(t, "the relay has begun", func() bool { return db.number(t, "SELECT count(*) FROM catga_inbox") > 0 })
}

func TestSecondClusterIsRefused(t *testing.T) {
	t.Parallel()
	onEach(t, func(t *testing.T, db *database) {
		db.migrate(t)
		first, second := newShop(t, db, natstest.Start(t).URL()), newShop(t, db, natstest.Start(t).URL())
		got, taken := make(chan *cluster.Msg[placed], 20), make(chan *cluster.Msg[placed], 20)
		a := first.join(t, "a", handlePlaced(got))
		db.awaitClaim(t)

		b := second.join(t, "b", handlePlaced(taken))
		if db.dialect() == sqltx.SQLite { // There, a transaction keeps the other relay from renewing its claim.
			second.createTables(t)
		}
		expectRefusal := func() {
			t.Helper()
			if err := second.trySend(t, b, -1); !strings.Contains(fmt.Sprint(err), rivalError) {
				t.Fatalf("the newcomer's Send() = %v, want an error with %q", err, rivalError)
			}
		}
		expectRefusal()
		second.log.Await(t, "the other relay is shop/a (sqltx.main, pid ")

		// The first cluster keeps the outbox through a restart of its only node.
		for order := range 10 {
			if order == 5 {
				if err := a.Leave(t.Context()); err != nil {
					t.Fatal(err)
				}
				a = first.join(t, "a", handlePlaced(got))
			}
			first.send(t, a, true, cluster.Any(), placed{order})
			expectOrders(t, got, order)
			expectRefusal()
		}
		if len(taken) > 0 || first.log.Count(rivalError) > 0 {
			t.Errorf("the newcomer has taken %d rows, and the first cluster logs %s", len(taken), &first.log)
		}
	})
}

func TestOutboxPassesToTheNewcomerAndBack(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	db := newPostgresDatabase(t)
	db.migrate(t)
	first, second := newShop(t, db, natstest.Start(t).URL()), newShop(t, db, natstest.Start(t).URL())
	got, taken := make(chan *cluster.Msg[placed], 1), make(chan *cluster.Msg[placed], 1)
	a := first.join(t, "a", handlePlaced(got))
	db.awaitClaim(t)
	b := second.join(t, "b", handlePlaced(taken))
	second.log.Await(t, rivalError)

	if err := a.Leave(t.Context()); err != nil {
		t.Fatal(err)
	}
	natstest.Eventually(t, "the newcomer can send", func() bool { return second.trySend(t, b, 1) == nil })
	expectOrders(t, taken, 1)

	a = first.join(t, "a", handlePlaced(got))
	natstest.Eventually(t, "the newcomer yields", func() bool {
		tx, err := db.BeginTx(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = tx.Rollback() }()
		return second.dbs[b].Send(t.Context(), tx, cluster.Any(), placed{}) != nil
	})
	if err := first.trySend(t, a, 2); err != nil {
		t.Errorf("the first cluster's Send() = %v, want nil", err)
	}
}

// A process that was killed leaves a recent claim. Its successor on a new NATS server must not take that for a rival.
func TestClaimOfACrashedClusterRefusesNobody(t *testing.T) {
	t.Parallel()
	onEach(t, func(t *testing.T, db *database) {
		db.migrate(t)
		crashed := newShop(t, opened(t, db.source), natstest.Start(t).URL())
		crashed.join(t, "n", nil)
		db.awaitClaim(t)
		if err := crashed.db.Close(); err != nil {
			t.Fatal(err)
		}

		got := make(chan *cluster.Msg[placed], 1)
		s := newShop(t, db, natstest.Start(t).URL())
		s.send(t, s.join(t, "n", handlePlaced(got)), true, cluster.Any(), placed{1})
		expectOrders(t, got, 1)
		if s.log.Count(rivalError) > 0 {
			t.Error("a predecessor counts as a rival")
		}
	})
}

// A rolling update that renames the database has two relays for a while.
func TestSecondNameInOneClusterCanSend(t *testing.T) {
	t.Parallel()
	db := newPostgresDatabase(t)
	db.migrate(t)
	got := make(chan *cluster.Msg[placed], 1)
	s := newShop(t, db, natstest.Start(t).URL())
	s.join(t, "old", handlePlaced(got))
	db.awaitClaim(t)

	n := s.join(t, "new", func(n *cluster.Node, _ *sqltx.DB) { s.dbs[n] = sqltx.New(n, "renamed", db.DB, sqltx.Postgres) })
	s.log.Await(t, "one name per database")
	s.send(t, n, true, cluster.Any(), placed{1})
	expectOrders(t, got, 1)
}

func TestTransactionOfAnotherDatabaseIsRefused(t *testing.T) {
	for name, open := range map[string]func(*testing.T) *database{"PostgreSQL": newPostgresDatabase, "SQLite": newSQLite} {
		t.Run(name, func(t *testing.T) {
			natstest.Scenario(t)
			own, other := open(t), open(t)
			own.migrate(t)
			other.migrate(t)
			s := newShop(t, own, natstest.Start(t).URL())
			n := s.join(t, "n", handlePlaced(nil))

			s.db = other
			if err := s.trySend(t, n, 1); !strings.Contains(fmt.Sprint(err), "belongs to another database") {
				t.Errorf("Send() = %v, want an error about the database", err)
			}
			if rows := other.number(t, "SELECT count(*) FROM catga_outbox"); rows > 0 {
				t.Errorf("the other outbox has %d rows, want 0", rows)
			}
		})
	}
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
		if s.log.Count(rivalError) > 0 {
			t.Error("a predecessor counts as a rival")
		}
	})
}
