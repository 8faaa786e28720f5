package sqltx

import (
	"context"
	"database/sql"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/catga/catga-go/cluster"
)

const (
	insertOutbox = "INSERT INTO catga_outbox (subject, message) VALUES (?, ?)"

	// The limits of one INSERT are well below the placeholders of SQLite and the max_allowed_packet of MariaDB.
	insertRows  = 4096
	insertBytes = 4 << 20

	// locateTimeout limits how long Send waits for a second connection while its transaction holds one.
	locateTimeout = 2 * time.Second
)

// Send writes m to the outbox as part of tx. The message is sent if tx commits, and never if it rolls back. Targets,
// options and errors are those of [cluster.Node.Send]; for example, a message that no node handles is rejected here.
// The exception is a duplicate [cluster.ID], which is detected after the commit and dropped without an error. Roll back
// tx if Send returns an error.
//
// Messages with the same [cluster.Key] or [cluster.Topic] keep their order within a transaction, and across
// transactions that do not overlap. To order concurrent transactions, have each one update or lock the same row before
// it calls Send; their messages are then stored in commit order.
//
// The relay normally finds the message within 10 ms of the commit. If tx stays open for over 100 ms after its last Send,
// that can take a third of the excess, up to a second.
//
// Send writes to the outbox in the pool's default schema, even if tx has switched to another one. The node logs a
// warning if committed messages do not leave the outbox.
//
// Send fails if tx belongs to a database with another name, or if another cluster relays the outbox, as described for [New].
//
// For a transaction of pgx or GORM, use [DB.SendTx].
//
// The delay of cluster.After starts when the message leaves the outbox.
func (db *DB) Send(ctx context.Context, tx *sql.Tx, to cluster.Target, m cluster.Message, opts ...cluster.SendOption) error {
	return db.SendTx(ctx, tx, to, m, opts...)
}

// SendTx is like [DB.Send], but accepts the transactions of other libraries too:
//
//   - a pgx.Tx, from a connection or a pgxpool.Pool
//   - the *gorm.DB of a GORM transaction
//   - a *sql.Tx, or a wrapper with the same methods, such as a *sqlx.Tx
//
// With sqlc, pass the transaction that you gave to WithTx, or a DBTX that holds it. Any other value is an error. That
// includes a pool, a connection and a *gorm.DB outside a transaction, which would send m even after a rollback.
//
// With pgx and sqlc:
//
//	err := pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
//		if err := queries.WithTx(tx).MarkPaid(ctx, 17); err != nil { // sqlc, or tx.Exec
//			return err
//		}
//		return db.SendTx(ctx, tx, cluster.Key("order-17"), OrderPaid{ID: 17})
//	})
func (db *DB) SendTx(ctx context.Context, tx any, to cluster.Target, m cluster.Message, opts ...cluster.SendOption) error {
	adapted, err := adaptTransaction(tx)
	if err != nil {
		return fmt.Errorf("sqltx: send: %w", err)
	}
	packed, err := db.node.Pack(ctx, to, m, opts...)
	if err == nil {
		err = db.insertMessages(ctx, adapted, packed...)
	}
	if err != nil {
		return fmt.Errorf("sqltx: send: %w", err)
	}
	return nil
}

// insertMessages writes messages to the outbox and announces them to the relay.
func (db *DB) insertMessages(ctx context.Context, tx transaction, packed ...cluster.Packed) (err error) {
	table, known := db.locateOutboxForSend(ctx, tx)
	if err := db.claims.checkSend(ctx); err != nil {
		return err
	}

	for rest := packed; len(rest) > 0; {
		n := countForInsert(rest)
		if known {
			err = db.insertChecked(ctx, tx, table, rest[:n])
		} else {
			err = db.insertUnqualified(ctx, tx, rest[:n])
		}
		if err != nil {
			return db.addSchemaAdvice(err)
		}
		rest = rest[n:]
	}
	db.startMonitor(table).hasSent.Store(true)
	for _, p := range packed {
		select {
		case db.inserted <- checksumOf(p.Data):
		default: // The relay polls within a second anyway.
		}
	}
	return nil
}

// announceRows tells the relay about inserted rows. Send leaves this to a goroutine, because a publish can block.
func (db *DB) announceRows(ctx context.Context) {
	for {
		select {
		case checksum := <-db.inserted:
			body := binary.BigEndian.AppendUint32(nil, checksum)
			for range len(db.inserted) {
				body = binary.BigEndian.AppendUint32(body, <-db.inserted)
			}
			if nc := db.node.Conn(); nc.IsConnected() { // Announcements must not fill the reconnect buffer.
				_ = nc.Publish(db.wakeSubject, body)
			}
		case <-ctx.Done():
			return
		}
	}
}

// countForInsert returns how many of the first rows go into one statement.
func countForInsert(rows []cluster.Packed) int {
	size := 0
	for n, p := range rows {
		size += len(p.Subject) + len(p.Data)
		if n == insertRows || n > 0 && size > insertBytes {
			return n
		}
	}
	return len(rows)
}

// insertUnqualified inserts messages into whichever outbox tx sees.
func (db *DB) insertUnqualified(ctx context.Context, tx transaction, rows []cluster.Packed) error {
	statement, args := db.dialect.buildInsert(rows, nil)
	_, err := tx.exec(ctx, statement, args...)
	return err
}

// insertChecked inserts messages into the given table, unless tx belongs to a different database.
func (db *DB) insertChecked(ctx context.Context, tx transaction, table outboxTable, rows []cluster.Packed) error {
	statement, args := db.dialect.buildInsert(rows, &table.database)
	inserted, err := tx.exec(ctx, table.qualify(statement), args...)
	if err != nil || inserted > 0 || dialects[db.dialect].currentDatabase == "" {
		return err
	}
	return fmt.Errorf("the transaction belongs to another database than %q, so its messages would not be relayed: "+
		"call sqltx.New for each database, and use the DB of the transaction's database", table.database)
}

// outboxTable is the location of an outbox. The zero value is whichever outbox the session sees.
//
// A transaction can change its schema with SET search_path or USE, so Send and the relay agree on a table only if both
// qualify its name.
type outboxTable struct {
	database string // the value of the dialect's currentDatabase
	prefix   string // the quoted schema and a dot, or empty
}

// qualify makes a statement refer to this table.
func (t outboxTable) qualify(statement string) string {
	return strings.ReplaceAll(statement, "catga_outbox", t.prefix+"catga_outbox")
}

// locateOutbox returns the outbox that the pool's connections see by default, and caches it. On failure it returns the
// zero table; the statement that uses it reports the problem.
func (db *DB) locateOutbox(ctx context.Context) (outboxTable, error) {
	if cached := db.outbox.Load(); cached != nil {
		return *cached, nil
	}
	// The query gets none of the values of ctx, because connection hooks may use them to select a tenant's schema.
	bare, cancel := context.WithTimeout(context.Background(), locateTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, cancel)()
	var table outboxTable
	err := db.sql.QueryRowContext(bare, dialects[db.dialect].locateOutbox).Scan(&table.database, &table.prefix)
	if err != nil {
		return outboxTable{}, err
	}
	db.outbox.Store(&table)
	return table, nil
}

// locateOutboxForSend returns the pool's outbox and true. If the pool has no outbox, or no connection to spare for the
// lookup, it returns the outbox that tx sees and false.
func (db *DB) locateOutboxForSend(ctx context.Context, tx transaction) (table outboxTable, known bool) {
	if cached := db.outbox.Load(); cached != nil {
		return *cached, true
	}
	if db.hasSpareConnection() {
		table, err := db.locateOutbox(ctx)
		// A query that the server rejects is not repeated in tx, because on PostgreSQL that would abort tx.
		if !errors.Is(err, sql.ErrNoRows) && !errors.Is(err, context.DeadlineExceeded) {
			return table, err == nil
		}
	}
	if tx.queryRow(ctx, dialects[db.dialect].locateOutbox, &table.database, &table.prefix) != nil {
		return outboxTable{}, false
	}
	return table, false
}

// hasSpareConnection reports whether a caller that holds a transaction can run a query beside it.
func (db *DB) hasSpareConnection() bool {
	pool := db.sql.Stats()
	return pool.MaxOpenConnections == 0 || pool.InUse < pool.MaxOpenConnections
}
