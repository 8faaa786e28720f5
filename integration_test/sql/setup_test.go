package sql_test

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/sqltx"
)

// newPostgresDatabase returns an empty database on the shared PostgreSQL server.
func newPostgresDatabase(t *testing.T) *database {
	t.Helper()
	natstest.Scenario(t)
	server, err := shared["PostgreSQL"]()
	if err != nil {
		t.Fatal(err)
	}
	return server.database(t)
}

// restricted returns a pool for a new PostgreSQL role that has only the given privileges.
func restricted(t *testing.T, db *database, privileges string) *database {
	t.Helper()
	role := fmt.Sprint("role", databases.Add(1))
	db.exec(t, "CREATE ROLE "+role+" LOGIN", "REVOKE CREATE ON SCHEMA public FROM PUBLIC", "GRANT "+privileges+" TO "+role)
	return opened(t, source{db.source.Driver, db.Name + " user=" + role})
}

// sendAfter commits a transaction that runs a statement and then sends an order.
func sendAfter(t *testing.T, pool *database, statement string, db *sqltx.DB, order int) {
	t.Helper()
	tx, err := pool.BeginTx(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = tx.Rollback() }()
	if _, err := tx.ExecContext(t.Context(), statement); err != nil {
		t.Fatal(err)
	}
	if err := db.Send(t.Context(), tx, cluster.Key("k"), placed{order}); err != nil {
		t.Fatal(err)
	}
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
}

func TestDocumentedPrivilegesAreEnough(t *testing.T) {
	owner := newPostgresDatabase(t)
	owner.exec(t, sqltx.Postgres.Schema())
	got := make(chan *cluster.Msg[placed], 1)
	s := newShop(t, restricted(t, owner, "SELECT, INSERT, DELETE ON catga_outbox, catga_inbox"), natstest.Start(t).URL())
	n := s.join(t, "n", handlePlaced(got))
	s.createTables(t)
	s.send(t, n, true, cluster.Any(), placed{1})
	expectOrders(t, got, 1)
}

// The relay sends committed messages, and no others, whatever defaults its sessions have.
func TestSessionDefaults(t *testing.T) {
	onEach(t, func(t *testing.T, db *database) {
		name := db.Name + " default_transaction_isolation=serializable"
		switch db.dialect() {
		case sqltx.MySQL:
			variable := "transaction_isolation"
			if db.number(t, "SELECT version() LIKE '%MariaDB%'") == 1 {
				variable = "tx_isolation"
			}
			name = db.Name + "?autocommit=0&" + variable + "=%27READ-UNCOMMITTED%27"
		case sqltx.SQLite:
			name = db.Name + "&cache=shared"
		}
		pool := opened(t, source{db.source.Driver, name})
		if db.dialect() == sqltx.SQLite {
			pool.SetMaxOpenConns(2)
			first, _ := pool.Conn(t.Context())
			pool.exec(t, "PRAGMA read_uncommitted = 1") // on the second connection
			if _, err := first.ExecContext(t.Context(), "PRAGMA read_uncommitted = 1"); err != nil {
				t.Fatal(err)
			}
			_ = first.Close()
		}
		for statement := range strings.SplitSeq(strings.TrimSuffix(db.dialect().Schema(), ";\n"), ";\n") {
			db.exec(t, statement)
		}
		pool.number(t, "SELECT count(*) FROM catga_outbox") // Without autocommit, this leaves a transaction open.
		got := make(chan *cluster.Msg[placed], 2)
		s := newShop(t, pool, natstest.Start(t).URL())
		n := s.join(t, "n", handlePlaced(got))
		tx, err := pool.BeginTx(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		if err := s.dbs[n].Send(t.Context(), tx, cluster.Key("k"), placed{1}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second) // The relay polls while the transaction is open.
		if err := tx.Rollback(); err != nil {
			t.Fatal(err)
		}
		if db.dialect() == sqltx.SQLite { // A shared cache fails a write during a read, instead of waiting.
			s.db = db
		}
		s.send(t, n, true, cluster.Key("k"), placed{2})
		expectOrders(t, got, 2)
		natstest.Eventually(t, "the deletion is committed", func() bool {
			return db.number(t, "SELECT count(*) FROM catga_outbox") == 0
		})
	})
}

// A transaction that switches to a tenant's schema still writes to the outbox that the relay reads.
func TestSendInATenantSchema(t *testing.T) {
	onEach(t, func(t *testing.T, db *database) {
		if db.server == nil {
			return // SQLite has no schemas.
		}
		got := make(chan *cluster.Msg[placed], 1)
		s := newShop(t, db, natstest.Start(t).URL())
		s.join(t, "worker", handlePlaced(got))
		s.createTables(t)
		tenant := fmt.Sprint("tenant", databases.Add(1))
		use, like := "SET LOCAL search_path = "+tenant, "(LIKE catga_outbox INCLUDING ALL)"
		if db.dialect() == sqltx.MySQL {
			use, like = "USE "+tenant, "LIKE catga_outbox"
		}
		db.exec(t, "CREATE SCHEMA "+tenant, "CREATE TABLE "+tenant+".catga_outbox "+like)
		s.db = opened(t, db.source)
		sendAfter(t, s.db, use, s.dbs[s.join(t, "sender", nil)], 1)
		expectOrders(t, got, 1)
	})
}

// Messages that no relay will ever read are reported by their sender.
func TestStrandedMessagesAreReported(t *testing.T) {
	const notLeaving = "committed messages are not leaving catga_outbox"
	// Each case returns the pool of the sender's DB, and the pool and first statement of its transaction.
	for name, c := range map[string]struct {
		dbName string
		setUp  func(t *testing.T, relayed *database) (pool, txPool *database, statement string)
	}{
		"one name for two databases": {"main", func(t *testing.T, _ *database) (*database, *database, string) {
			other := newPostgresDatabase(t)
			other.exec(t, sqltx.Postgres.Schema())
			return other, other, "SELECT 1"
		}},
		"misspelled name without SELECT": {"mian", func(t *testing.T, _ *database) (*database, *database, string) {
			other := newPostgresDatabase(t)
			other.exec(t, sqltx.Postgres.Schema())
			other = restricted(t, other, "INSERT ON catga_outbox")
			return other, other, "SELECT 1"
		}},
		"tenant schema and no spare connection": {"main", func(t *testing.T, db *database) (*database, *database, string) {
			db.exec(t, "CREATE SCHEMA acme", "CREATE TABLE acme.catga_outbox (LIKE catga_outbox INCLUDING ALL)")
			pool := opened(t, db.source)
			pool.SetMaxOpenConns(1)
			return pool, pool, "SET LOCAL search_path = acme"
		}},
	} {
		t.Run(name, func(t *testing.T) {
			natstest.Slow(t) // The sender waits nine seconds for progress.
			t.Parallel()
			s := newShop(t, newPostgresDatabase(t), natstest.Start(t).URL())
			member := s.join(t, "member", handlePlaced(nil))
			s.createTables(t)
			pool, txPool, statement := c.setUp(t, s.db)
			var log natstest.Transcript
			observer, err := cluster.New(member.Conn(), cluster.Config{Cluster: "shop", Log: slog.New(slog.NewTextHandler(&log, nil))})
			if err != nil {
				t.Fatal(err)
			}
			defer observer.Close()
			db := sqltx.New(observer, c.dbName, pool.DB, sqltx.Postgres)
			if err := observer.Observe(t.Context()); err != nil {
				t.Fatal(err)
			}
			sendAfter(t, txPool, statement, db, 1)
			log.Await(t, notLeaving)
		})
	}
}

// Rows that NATS can never store are kept and reported, and the rows around them are sent in order.
func TestUnsendableRowsAreSetAside(t *testing.T) {
	onEach(t, func(t *testing.T, db *database) {
		got := make(chan *cluster.Msg[placed], 4)
		s := newShop(t, db, natstest.Start(t).URL())
		n := s.join(t, "n", handlePlaced(got))
		s.createTables(t)
		packed, err := n.Pack(t.Context(), cluster.Key("k"), placed{})
		if err != nil {
			t.Fatal(err)
		}
		var fields map[string]any
		if err := json.Unmarshal(packed[0].Data, &fields); err != nil {
			t.Fatal(err)
		}
		fields["header"].(map[string]any)["Large"] = []string{strings.Repeat("x", 70_000)} // Earlier releases packed this.
		large, _ := json.Marshal(fields)
		insert := "INSERT INTO catga_outbox (subject, message) VALUES (?, ?)"
		if db.dialect() == sqltx.Postgres {
			insert = strings.Replace(insert, "?, ?", "$1, $2", 1)
		}
		err = sqltx.Once(s.dbs[n], func(ctx context.Context, tx *sql.Tx, _ *cluster.Msg[placed]) error {
			for order, bad := range [][]byte{large, packed[0].Data[:10], {}} {
				if err := s.dbs[n].Send(ctx, tx, cluster.Key("k"), placed{order}); err != nil {
					return err
				}
				if _, err := tx.ExecContext(ctx, insert, packed[0].Subject, bad); err != nil {
					return err
				}
			}
			return s.dbs[n].Send(ctx, tx, cluster.Key("k"), placed{3})
		})(t.Context(), &cluster.Msg[placed]{ID: "1"})
		if err != nil {
			t.Fatal(err)
		}
		expectOrders(t, got, 0, 1, 2, 3)
		kept := db.number(t, "SELECT count(*) FROM catga_outbox WHERE subject = 'unsendable:"+packed[0].Subject+"'")
		if reported := s.log.Count("a committed message can never be sent"); kept != 3 || reported != 3 {
			t.Errorf("%d rows were kept and %d reported, want 3 and 3", kept, reported)
		}
		if err := n.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		s.join(t, "successor", nil)
		s.log.Await(t, "catga_outbox contains messages that can never be sent")
	})
}
