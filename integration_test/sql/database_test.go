package sql_test

import (
	"database/sql"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/sqltx"
)

// source says how a process opens a database.
type source struct{ Driver, Name string }

func (s source) open() (*sql.DB, error) {
	db, err := sql.Open(s.Driver, s.Name)
	if err == nil {
		db.SetMaxOpenConns(20)
		db.SetMaxIdleConns(20)
	}
	return db, err
}

func (s source) dialect() sqltx.Dialect {
	return map[string]sqltx.Dialect{"pgx": sqltx.Postgres, "mysql": sqltx.MySQL, "sqlite3": sqltx.SQLite}[s.Driver]
}

// database is an empty database for one test.
type database struct {
	source
	*sql.DB
	server *server // nil for a file
}

// onEach runs a test on PostgreSQL and SQLite and, with -long, on MySQL and MariaDB. No other test uses their servers
// at the same time.
func onEach(t *testing.T, test func(t *testing.T, db *database)) {
	natstest.Scenario(t)
	for name, server := range shared {
		t.Run(name, func(t *testing.T) {
			if name != "PostgreSQL" {
				natstest.Slow(t) // Initializing a data directory takes these servers about ten seconds.
			}
			t.Parallel()
			s, err := server()
			if err != nil {
				t.Fatal(err)
			}
			test(t, s.database(t))
		})
	}
	t.Run("SQLite", func(t *testing.T) {
		t.Parallel()
		test(t, newSQLite(t))
	})
}

func newSQLite(t *testing.T) *database {
	file := filepath.Join(t.TempDir(), "test.db")
	db := opened(t, source{"sqlite3", "file:" + file + "?_txlock=immediate&_busy_timeout=10000&_journal_mode=WAL&_sync=FULL"})

	// The first connection switches the file to WAL. If two do that concurrently, one can fail despite the busy timeout.
	if err := db.PingContext(t.Context()); err != nil {
		t.Fatal(err)
	}
	return db
}

var databases atomic.Int32

// database returns a new database on the server.
func (s *server) database(t *testing.T) *database {
	t.Helper()
	name := fmt.Sprint("test", databases.Add(1))
	opened(t, source{s.driver, s.admin}).exec(t, "CREATE DATABASE "+name)
	db := opened(t, source{s.driver, strings.Replace(s.other, "%s", name, 1)})
	db.server = s
	return db
}

func opened(t *testing.T, from source) *database {
	t.Helper()
	db, err := from.open()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = db.Close() })
	return &database{source: from, DB: db}
}

// exec runs statements of a test.
func (db *database) exec(t *testing.T, statements ...string) {
	t.Helper()
	for _, s := range statements {
		if _, err := db.ExecContext(t.Context(), s); err != nil {
			t.Fatalf("%s: %v", s, err)
		}
	}
}

// number returns the result of a query.
func (db *database) number(t *testing.T, query string) (n int) {
	t.Helper()
	if err := db.QueryRowContext(t.Context(), query).Scan(&n); err != nil {
		t.Fatalf("%s: %v", query, err)
	}
	return n
}
