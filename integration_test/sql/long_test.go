package sql_test

import (
	"context"
	"database/sql"
	"sync"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/sqltx"
)

// Processes that start at the same moment create the tables.
func TestManyCreateTables(t *testing.T) {
	onEach(t, func(t *testing.T, db *database) {
		n, err := cluster.New(natstest.Memory(t).Dial(t), cluster.Config{Cluster: "shop"})
		if err != nil {
			t.Fatal(err)
		}
		tx := sqltx.New(n, "main", db.DB, db.dialect())
		var all sync.WaitGroup
		for range 8 {
			all.Go(func() {
				if err := tx.CreateTables(t.Context()); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
	})
}

// A transaction that goes on after its Send holds up no others.
func TestLongTransactionHoldsUpNoOthers(t *testing.T) {
	onEach(t, func(t *testing.T, db *database) {
		if db.server == nil {
			return // SQLite has one writer
		}
		const many = 60
		got := make(chan *cluster.Msg[placed], many)
		s := newShop(t, db, natstest.Start(t).URL())
		n := s.join(t, "n", handlePlaced(got))
		s.createTables(t)
		send := func(many int) *sql.Tx {
			tx, err := db.BeginTx(t.Context(), nil)
			if err != nil {
				t.Fatal(err)
			}
			for i := range many {
				if err := s.dbs[n].Send(t.Context(), tx, cluster.Any(), placed{i}); err != nil {
					t.Fatal(err)
				}
			}
			return tx
		}
		long := send(1)
		defer func() { _ = long.Rollback() }()
		if err := send(many).Commit(); err != nil {
			t.Fatal(err)
		}
		for range many {
			<-got
		}
		natstest.Eventually(t, "messages that were sent leave the table", func() bool {
			return db.number(t, "SELECT count(*) FROM catga_outbox") == 0
		})
	})
}

// A handler that runs for long holds up no messages of others, also if it is the first one for a week.
func TestLongHandlerHoldsUpNoOthers(t *testing.T) {
	onEach(t, func(t *testing.T, db *database) {
		if db.server == nil {
			return // SQLite has one writer
		}
		n, err := cluster.New(natstest.Memory(t).Dial(t), cluster.Config{Cluster: "other"})
		if err != nil {
			t.Fatal(err)
		}
		tx := sqltx.New(n, "main", db.DB, db.dialect())
		if err := tx.CreateTables(t.Context()); err != nil {
			t.Fatal(err)
		}
		db.exec(t, "INSERT INTO catga_inbox (id, handled_at) VALUES ('a week ago', 1)")
		runs, end := make(chan bool), make(chan bool)
		var running sync.WaitGroup
		running.Go(func() {
			once := sqltx.Once(tx, func(context.Context, *sql.Tx, *cluster.Msg[placed]) error {
				close(runs)
				<-end
				return nil
			})
			if err := once(t.Context(), &cluster.Msg[placed]{ID: "1"}); err != nil {
				t.Error(err)
			}
		})
		defer running.Wait()
		defer close(end)
		<-runs
		got := make(chan *cluster.Msg[placed], 1)
		s := newShop(t, db, natstest.Start(t).URL())
		sender := s.join(t, "n", handlePlaced(got))
		begin := time.Now()
		for i := range 3 {
			s.send(t, sender, true, cluster.Any(), placed{i})
			<-got
		}
		if took := time.Since(begin); took > 20*time.Second {
			t.Errorf("three messages take %v", took)
		}
	})
}

// After a pause of the cluster, many messages were handled a week ago. To forget them takes long, and holds up nothing.
func TestManyOldMessages(t *testing.T) {
	natstest.Slow(t)
	natstest.Scenario(t)
	server, err := shared["PostgreSQL"]()
	if err != nil {
		t.Fatal(err)
	}
	db := server.database(t)
	db.exec(t, sqltx.Postgres.Schema(),
		"INSERT INTO catga_inbox (id, handled_at) SELECT decode(md5(n::text), 'hex'), n FROM generate_series(1, 3000) n",
		"CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.004); RETURN OLD; END'", // like a disk
		"CREATE TRIGGER slow BEFORE DELETE ON catga_inbox FOR EACH ROW EXECUTE FUNCTION slow()")
	got := make(chan *cluster.Msg[placed], 1)
	s := newShop(t, db, natstest.Start(t).URL())
	n := s.join(t, "n", handlePlaced(got))
	for i, begin := 0, time.Now(); db.number(t, "SELECT count(*) FROM catga_inbox WHERE handled_at <= 3000") > 0; i++ {
		s.send(t, n, true, cluster.Any(), placed{i})
		<-got
		if time.Since(begin) > 2*time.Minute {
			t.Fatalf("%d messages were sent, and the old ones are still there", i)
		}
	}
}
