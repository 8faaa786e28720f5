package sql_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"
	"gorm.io/driver/postgres"
	"gorm.io/gorm"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/sqltx"
)

// These are the DBTX interfaces that sqlc generates for database/sql and for pgx. A pool satisfies them too.
type (
	stdDBTX interface {
		ExecContext(context.Context, string, ...any) (sql.Result, error)
		PrepareContext(context.Context, string) (*sql.Stmt, error)
		QueryContext(context.Context, string, ...any) (*sql.Rows, error)
		QueryRowContext(context.Context, string, ...any) *sql.Row
	}
	pgxDBTX interface {
		Exec(context.Context, string, ...any) (pgconn.CommandTag, error)
		Query(context.Context, string, ...any) (pgx.Rows, error)
		QueryRow(context.Context, string, ...any) pgx.Row
	}
)

// library describes how an application uses a database library whose transactions have the type Tx.
type library[Tx any] struct {
	relayPool *sql.DB
	notTx     Tx // the pool, if it has the type Tx
	begin     func(context.Context) (Tx, error)
	transact  func(context.Context, func(Tx) error) error
	exec      func(ctx context.Context, tx Tx, statement string) error
}

func newPgxPool(t *testing.T, dsn string) (*pgxpool.Pool, *sql.DB) {
	t.Helper()
	pool, err := pgxpool.New(t.Context(), dsn)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	shared := stdlib.OpenDBFromPool(pool)
	t.Cleanup(func() { _ = shared.Close() })
	return pool, shared
}

func newPgxLibrary(t *testing.T, dsn string) library[pgx.Tx] {
	pool, shared := newPgxPool(t, dsn)
	return library[pgx.Tx]{
		relayPool: shared, begin: pool.Begin,
		transact: func(ctx context.Context, f func(pgx.Tx) error) error { return pgx.BeginFunc(ctx, pool, f) },
		exec: func(ctx context.Context, tx pgx.Tx, statement string) error {
			_, err := tx.Exec(ctx, statement)
			return err
		},
	}
}

func openGORM(t *testing.T, db *database, prepared bool) *gorm.DB {
	t.Helper()
	const noEviction = 10 * 365 * 24 * time.Hour // With any other TTL, GORM starts a goroutine that cannot be stopped.
	orm, err := gorm.Open(postgres.New(postgres.Config{Conn: db.DB}), &gorm.Config{PrepareStmt: prepared, PrepareStmtTTL: noEviction})
	if err != nil {
		t.Fatal(err)
	}
	return orm
}

func newGORMLibrary(t *testing.T, db *database, prepared bool) library[*gorm.DB] {
	orm := openGORM(t, db, prepared)
	return library[*gorm.DB]{
		relayPool: db.DB, notTx: orm,
		begin: func(ctx context.Context) (*gorm.DB, error) {
			tx := orm.WithContext(ctx).Begin()
			return tx, tx.Error
		},
		transact: func(ctx context.Context, f func(*gorm.DB) error) error { return orm.WithContext(ctx).Transaction(f) },
		exec:     func(_ context.Context, tx *gorm.DB, statement string) error { return tx.Exec(statement).Error },
	}
}

func TestLibraries(t *testing.T) {
	for name, test := range map[string]func(*testing.T, *database){
		"pgx": func(t *testing.T, db *database) { testLibrary(t, db, newPgxLibrary(t, db.Name)) },
		"pgx with the simple protocol": func(t *testing.T, db *database) {
			testLibrary(t, db, newPgxLibrary(t, db.Name+" default_query_exec_mode=simple_protocol"))
		},
		"GORM":                          func(t *testing.T, db *database) { testLibrary(t, db, newGORMLibrary(t, db, false)) },
		"GORM with prepared statements": func(t *testing.T, db *database) { testLibrary(t, db, newGORMLibrary(t, db, true)) },
		"sqlc with pgx": func(t *testing.T, db *database) {
			pool, shared := newPgxPool(t, db.Name)
			testLibrary(t, db, library[pgxDBTX]{
				relayPool: shared, notTx: pool,
				begin: func(ctx context.Context) (pgxDBTX, error) { return pool.Begin(ctx) },
				transact: func(ctx context.Context, f func(pgxDBTX) error) error {
					return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error { return f(tx) })
				},
				exec: func(ctx context.Context, tx pgxDBTX, statement string) error {
					_, err := tx.Exec(ctx, statement)
					return err
				},
			})
		},
		"sqlc with the standard library": func(t *testing.T, db *database) {
			testLibrary(t, db, library[stdDBTX]{
				relayPool: db.DB, notTx: db.DB,
				begin: func(ctx context.Context) (stdDBTX, error) { return db.BeginTx(ctx, nil) },
				transact: func(ctx context.Context, f func(stdDBTX) error) error {
					return db.transact(ctx, func(tx *sql.Tx) error { return f(tx) })
				},
				exec: func(ctx context.Context, tx stdDBTX, statement string) error {
					_, err := tx.ExecContext(ctx, statement)
					return err
				},
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, newPostgresDatabase(t))
		})
	}
}

// transact runs f in a transaction, and commits if f returns nil.
func (db *database) transact(ctx context.Context, f func(*sql.Tx) error) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }()
	if err := f(tx); err != nil {
		return err
	}
	return tx.Commit()
}

var errRollBack = errors.New("roll back")

// testLibrary checks the outbox and the inbox with the transactions of one library.
func testLibrary[Tx any](t *testing.T, admin *database, lib library[Tx]) {
	t.Run("jobs", func(t *testing.T) { testJobsInTestKit(t, sqltx.Postgres, lib.relayPool, lib.transact) })
	ctx, got := t.Context(), make(chan *cluster.Msg[placed], 10)
	admin.exec(t, "CREATE TABLE effects (id BIGINT)")
	s := newShop(t, &database{source: admin.source, DB: lib.relayPool}, natstest.Start(t).URL())
	db := s.dbs[s.join(t, "n", handlePlaced(got))]
	s.createTables(t)
	place := func(ctx context.Context, tx Tx, order int, outcome error) error {
		if err := lib.exec(ctx, tx, fmt.Sprintf("INSERT INTO effects VALUES (%d)", order)); err != nil {
			return err
		}
		if err := db.SendTx(ctx, tx, cluster.Key("k"), placed{order}); err != nil {
			return err
		}
		return outcome
	}
	for order, outcome := range []error{errRollBack, nil} {
		if err := lib.transact(ctx, func(tx Tx) error { return place(ctx, tx, order, outcome) }); !errors.Is(err, outcome) {
			t.Fatalf("order %d: got %v, want %v", order, err, outcome)
		}
	}

	handle := func(ctx context.Context, tx Tx, m *cluster.Msg[placed]) error {
		if m.Attempt == 1 {
			return place(ctx, tx, m.Body.Order, errRollBack)
		}
		return place(ctx, tx, m.Body.Order, nil)
	}
	once := sqltx.OnceTx(db, "billing", lib.begin, handle)
	for i, want := range []error{errRollBack, nil, nil} { // The third delivery is a duplicate.
		if err := once(ctx, &cluster.Msg[placed]{ID: "m", Attempt: i + 1, Body: placed{10}}); !errors.Is(err, want) {
			t.Fatalf("delivery %d: got %v, want %v", i+1, err, want)
		}
	}

	if db.SendTx(ctx, lib.notTx, cluster.Key("k"), placed{20}) == nil {
		t.Errorf("SendTx accepted a %T outside a transaction", lib.notTx)
	}
	once = sqltx.OnceTx(db, "", func(context.Context) (Tx, error) { return lib.notTx, nil }, handle)
	if once(ctx, &cluster.Msg[placed]{ID: "other", Body: placed{20}}) == nil {
		t.Errorf("OnceTx accepted a %T outside a transaction", lib.notTx)
	}

	if err := lib.transact(ctx, func(tx Tx) error { return place(ctx, tx, 100, nil) }); err != nil {
		t.Fatal(err)
	}
	expectOrders(t, got, 1, 10, 100)
	if sum := admin.number(t, "SELECT sum(id) FROM effects"); sum != 111 {
		natstest.Violationf(t, "the committed orders add up to %d, want 111", sum)
	}
}

func TestOnlyTransactionsAreAccepted(t *testing.T) {
	ctx, admin := t.Context(), newPostgresDatabase(t)
	s := newShop(t, admin, natstest.Start(t).URL())
	db := s.dbs[s.join(t, "n", handlePlaced(nil))]
	s.createTables(t)
	pool, _ := newPgxPool(t, admin.Name)
	pooled, err := pool.Acquire(ctx)
	if err != nil {
		t.Fatal(err)
	}
	defer pooled.Release()
	conn, err := admin.Conn(ctx)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	canceled, cancel := context.WithCancel(ctx)
	cancel()
	type queries struct{ DBTX pgxDBTX }
	for want, values := range map[string][]any{
		"is not a transaction": {
			pool, pooled, pooled.Conn(), admin.DB, conn, openGORM(t, admin, false), openGORM(t, admin, true),
			&gorm.DB{}, &queries{pool}, "tx",
		},
		"is nil": {nil, (*sql.Tx)(nil), (*gorm.DB)(nil), openGORM(t, admin, false).WithContext(canceled).Begin()},
	} {
		for _, tx := range values {
			if err := db.SendTx(ctx, tx, cluster.Any(), placed{}); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%T: got %v, want an error with %q", tx, err, want)
			}
		}
	}
}

// A savepoint that is rolled back takes its messages with it. The transaction holds the pool's only connection, so the
// outbox has to be located through the transaction.
func TestPgxSavepointOnTheOnlyConnection(t *testing.T) {
	ctx, admin, got := t.Context(), newPostgresDatabase(t), make(chan *cluster.Msg[placed], 2)
	admin.exec(t, sqltx.Postgres.Schema())
	s := newShop(t, admin, natstest.Start(t).URL())
	member := s.join(t, "member", handlePlaced(got))
	observer, err := cluster.New(member.Conn(), cluster.Config{Cluster: "shop"})
	if err != nil {
		t.Fatal(err)
	}
	defer observer.Close()
	pool, shared := newPgxPool(t, admin.Name+" pool_max_conns=1")
	db := sqltx.New(observer, "main", shared, sqltx.Postgres)
	if err := observer.Observe(ctx); err != nil {
		t.Fatal(err)
	}
	err = pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
		err := pgx.BeginFunc(ctx, tx, func(savepoint pgx.Tx) error {
			if err := db.SendTx(ctx, savepoint, cluster.Key("k"), placed{1}); err != nil {
				return err
			}
			return errRollBack
		})
		if !errors.Is(err, errRollBack) {
			return err
		}
		return db.SendTx(ctx, tx, cluster.Key("k"), placed{2})
	})
	if err != nil {
		t.Fatal(err)
	}
	expectOrders(t, got, 2)
}
