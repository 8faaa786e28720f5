// Package sqltx implements the transactional outbox and inbox patterns on PostgreSQL, MySQL, MariaDB and SQLite. It
// works with any database/sql driver, and with the transactions of pgx, sqlc and GORM ([DB.SendTx], [OnceTx]).
//
//	db := sqltx.New(node, "shop", sqlDB, sqltx.Postgres) // before Join
//	err := db.CreateTables(ctx)
//
// [DB.Send] writes a message to the outbox table as part of a transaction. The message is sent if the transaction
// commits, typically within 50 ms, and never if it rolls back:
//
//	tx, err := sqlDB.BeginTx(ctx, nil)
//	defer tx.Rollback()
//	_, err = tx.ExecContext(ctx, "INSERT INTO orders ...")
//	err = db.Send(ctx, tx, cluster.Any(), OrderPlaced{ID: 17})
//	err = tx.Commit()
//
// Delivery is at least once. [Once] makes a handler idempotent: its database changes, and the messages that it sends
// in the same transaction, take effect exactly once. The inbox remembers a handled message for 7 days.
//
//	cluster.Handle(node, sqltx.Once(db, func(ctx context.Context, tx *sql.Tx, m *cluster.Msg[OrderPlaced]) error {
//		_, err := tx.ExecContext(ctx, "UPDATE stock ...")
//		return err
//	}))
//
// The guide is docs/sql.md, and docs/guarantees.md#state-and-sql lists the guarantees.
package sqltx

// Where to look:
//
//   - outbox.go writes messages to the table catga_outbox (Send).
//   - monitor.go reports an outbox that nobody drains, and backlog.go estimates the age of its oldest row.
//   - jobs.go starts jobs and finds them in the outbox (StartJob, StartJobs, EnableJobs), and cancel.go cancels them.
//   - relay.go moves the rows to NATS: poll.go decides when, page.go sends them, and claim.go detects a second relay.
//   - inbox.go records handled messages in catga_inbox (Once, OnceAs).
//   - db.go creates the tables, dialect.go has the SQL that differs between databases, and session.go runs the relay's
//     statements.
//   - transaction.go adapts the transactions of database/sql, pgx and GORM, and testkit.go serves package clustertest.
