package sqltx

import (
	"context"
	"database/sql"
	"time"
)

// The statements in this file run outside the caller's transactions. They must work whatever isolation level and
// autocommit setting the server or the DSN gives to a session.

const statementTimeout = 10 * time.Second

// queryCommitted runs a query that sees only committed rows. It calls scan for each row until scan returns false.
func (db *DB) queryCommitted(ctx context.Context, query string, args []any, scan func(*sql.Rows) (bool, error)) error {
	ctx, cancel := context.WithTimeout(ctx, statementTimeout)
	defer cancel()
	conn, err := db.sql.Conn(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	run := conn.QueryContext
	switch db.dialect {
	case Postgres: // It has no dirty reads.
	case MySQL:
		tx, err := beginReadCommitted(ctx, conn)
		if err != nil {
			return err
		}
		defer func() { _ = tx.Rollback() }()
		run = tx.QueryContext
	case SQLite: // A transaction would take the write lock, given the recommended DSN.
		var dirty bool
		if conn.QueryRowContext(ctx, "PRAGMA read_uncommitted").Scan(&dirty) == nil && dirty {
			if _, err := conn.ExecContext(ctx, "PRAGMA read_uncommitted = 0"); err != nil {
				return err
			}
			defer func() { _, _ = conn.ExecContext(context.WithoutCancel(ctx), "PRAGMA read_uncommitted = 1") }()
		}
	}
	rows, err := run(ctx, query, args...)
	if err != nil {
		return db.addSchemaAdvice(err)
	}
	defer rows.Close()
	for more := true; more && rows.Next(); {
		if more, err = scan(rows); err != nil {
			return err
		}
	}
	return rows.Err()
}

// queryNumber returns the first column of a query's first row, or 0 if there are no rows.
func (db *DB) queryNumber(ctx context.Context, query string) (n int64, err error) {
	err = db.queryCommitted(ctx, query, nil, func(rows *sql.Rows) (bool, error) { return false, rows.Scan(&n) })
	return n, err
}

// beginReadCommitted starts a READ COMMITTED transaction on MySQL or MariaDB.
func beginReadCommitted(ctx context.Context, conn *sql.Conn) (*sql.Tx, error) {
	opts := &sql.TxOptions{Isolation: sql.LevelReadCommitted}
	if tx, err := conn.BeginTx(ctx, opts); err == nil {
		return tx, nil
	}
	// With autocommit off, a plain query leaves a transaction open on a pooled connection, and the isolation level
	// cannot change until it ends. Starting any transaction would commit it as well.
	if _, err := conn.ExecContext(ctx, "COMMIT"); err != nil {
		return nil, err
	}
	return conn.BeginTx(ctx, opts)
}

// transact runs f in a transaction and commits it if f returns nil.
func (db *DB) transact(ctx context.Context, f func(context.Context, *sql.Tx) error) error {
	ctx, cancel := context.WithTimeout(ctx, statementTimeout)
	defer cancel()
	tx, err := db.sql.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }()
	if err := f(ctx, tx); err != nil {
		return db.addSchemaAdvice(err)
	}
	return tx.Commit()
}

// execCommitted runs one statement and commits it, even if autocommit is off.
func (db *DB) execCommitted(ctx context.Context, statement string, args []any) error {
	return db.transact(ctx, func(ctx context.Context, tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, statement, args...)
		return err
	})
}
