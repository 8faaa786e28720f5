package sqltx

import (
	"fmt"
	"math/bits"
	"strconv"
	"strings"

	"github.com/catga/catga-go/cluster"
)

// Dialect selects the SQL variant of a database.
type Dialect string

// The supported dialects.
const (
	Postgres Dialect = "postgres" // PostgreSQL
	MySQL    Dialect = "mysql"    // MySQL and MariaDB
	SQLite   Dialect = "sqlite"   // SQLite
)

// statements holds the SQL that differs between dialects.
type statements struct {
	createTables []string
	insertInbox  string // inserts an inbox row, and affects no rows if it already exists

	countObjects    string // counts the objects of createTables that exist in the current schema
	locateOutbox    string // selects the fields of an outboxTable
	currentDatabase string // an expression that identifies the database; empty if the table prefix does
}

var dialects = map[Dialect]statements{
	Postgres: {
		createTables: []string{
			`CREATE TABLE IF NOT EXISTS catga_outbox (id BIGINT GENERATED ALWAYS AS IDENTITY PRIMARY KEY, subject TEXT NOT NULL, message BYTEA NOT NULL)`,
			`CREATE TABLE IF NOT EXISTS catga_inbox (id BYTEA PRIMARY KEY, handled_at BIGINT NOT NULL)`,
			`CREATE INDEX IF NOT EXISTS catga_inbox_handled_at ON catga_inbox (handled_at)`,
		},
		insertInbox: `INSERT INTO catga_inbox (id, handled_at) VALUES (?, ?) ON CONFLICT DO NOTHING`,
		countObjects: `SELECT count(*) FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
			WHERE n.nspname = current_schema() AND c.relname IN ('catga_outbox', 'catga_inbox', 'catga_inbox_handled_at')`,
		locateOutbox: `SELECT current_database(), quote_ident(n.nspname) || '.'
			FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE c.oid = to_regclass('catga_outbox')`,
		currentDatabase: `current_database()`,
	},
	MySQL: {
		createTables: []string{
			`CREATE TABLE IF NOT EXISTS catga_outbox (id BIGINT AUTO_INCREMENT PRIMARY KEY, subject VARCHAR(1000) CHARACTER SET ascii COLLATE ascii_bin NOT NULL, message LONGBLOB NOT NULL) ENGINE = InnoDB`,
			`CREATE TABLE IF NOT EXISTS catga_inbox (id BINARY(16) PRIMARY KEY, handled_at BIGINT NOT NULL, INDEX (handled_at)) ENGINE = InnoDB`,
		},
		insertInbox: `INSERT IGNORE INTO catga_inbox (id, handled_at) VALUES (?, ?)`,
		countObjects: `SELECT count(*) FROM information_schema.tables
			WHERE table_schema = DATABASE() AND table_name IN ('catga_outbox', 'catga_inbox')`,
		locateOutbox: "SELECT DATABASE(), CONCAT('`', REPLACE(DATABASE(), '`', '``'), '`.')",
	},
	SQLite: {
		createTables: []string{ // Without AUTOINCREMENT, SQLite would reuse the IDs of deleted rows.
			`CREATE TABLE IF NOT EXISTS catga_outbox (id INTEGER PRIMARY KEY AUTOINCREMENT, subject TEXT NOT NULL, message BLOB NOT NULL)`,
			`CREATE TABLE IF NOT EXISTS catga_inbox (id BLOB PRIMARY KEY, handled_at INTEGER NOT NULL)`,
			`CREATE INDEX IF NOT EXISTS catga_inbox_handled_at ON catga_inbox (handled_at)`,
		},
		insertInbox: `INSERT INTO catga_inbox (id, handled_at) VALUES (?, ?) ON CONFLICT DO NOTHING`,
		countObjects: `SELECT count(*) FROM sqlite_master
			WHERE name IN ('catga_outbox', 'catga_inbox', 'catga_inbox_handled_at')`,
		locateOutbox:    `SELECT file, '' FROM pragma_database_list WHERE name = 'main'`,
		currentDatabase: `(SELECT file FROM pragma_database_list WHERE name = 'main')`,
	},
}

// Schema returns the SQL statements that create the tables catga_outbox and catga_inbox if they do not exist. Use it
// with a migration tool instead of calling [DB.CreateTables].
func (d Dialect) Schema() string { return strings.Join(dialects[d].createTables, ";\n") + ";\n" }

// bindPlaceholders replaces the question marks in s with the dialect's placeholders.
func (d Dialect) bindPlaceholders(s string) string {
	if d != Postgres {
		return s
	}
	parts := strings.Split(s, "?")
	for n := 1; n < len(parts); n++ {
		parts[n] = "$" + strconv.Itoa(n) + parts[n]
	}
	return strings.Join(parts, "")
}

// buildInsert returns a statement that adds rows to the outbox in order, and its arguments. If database is not nil and
// differs from the dialect's currentDatabase, the statement inserts nothing.
func (d Dialect) buildInsert(rows []cluster.Packed, database *string) (string, []any) {
	var args []any
	for _, p := range rows {
		args = append(args, p.Subject, p.Data)
	}
	if d == MySQL { // INSERT ... SELECT would lock the table's counter on MariaDB.
		return insertOutbox + strings.Repeat(", (?, ?)", len(rows)-1), args
	}
	format := "(%d, ?, ?)"
	if d == Postgres {
		format = "(%d, ?::text, ?::bytea)"
	}
	// The list is padded to a power of two for the reason given at expandList.
	values := make([]string, 1<<bits.Len(uint(len(rows)-1)))
	for i := range values {
		values[i] = fmt.Sprintf(format, i)
		if i >= len(rows) {
			args = append(args, "", []byte{})
		}
	}
	statement := "INSERT INTO catga_outbox (subject, message) SELECT column2, column3 FROM (VALUES " +
		strings.Join(values, ", ") + ") AS v WHERE column2 <> ''"
	if database != nil {
		statement += " AND " + dialects[d].currentDatabase + " = ?"
		args = append(args, *database)
	}
	return d.bindPlaceholders(statement + " ORDER BY column1"), args
}

// buildDelete returns a statement that deletes rows by ID, and its arguments. MySQL and MariaDB get a join, because for
// IN they may scan the whole table and block on rows of open transactions.
func (d Dialect) buildDelete(table string, ids []any) (string, []any) {
	if d == MySQL {
		const each = "DELETE t FROM (SELECT id FROM %[1]s WHERE FALSE UNION ALL SELECT ...) AS old STRAIGHT_JOIN %[1]s AS t ON t.id = old.id"
		return d.expandList(fmt.Sprintf(each, table), " UNION ALL SELECT ?", ids)
	}
	return d.expandList("DELETE FROM "+table+" WHERE id IN (...)", ", ?", ids)
}

// expandList replaces "..." in s with one placeholder per value, writing next for each one after the first. It pads the
// values to a power of two by repeating the last one, because drivers and servers cache every distinct statement.
func (d Dialect) expandList(s, next string, values []any) (string, []any) {
	n := 1
	for n < len(values) {
		n *= 2
	}
	for len(values) < n {
		values = append(values, values[len(values)-1])
	}
	return d.bindPlaceholders(strings.Replace(s, "...", "?"+strings.Repeat(next, n-1), 1)), values
}
