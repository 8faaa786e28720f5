package sqltx

import (
	"context"
	"database/sql"
	"fmt"
	"reflect"
)

// transaction is a caller's transaction, whichever library began it.
type transaction interface {
	// exec runs a statement and returns the number of affected rows.
	exec(ctx context.Context, statement string, args ...any) (int64, error)
	// queryRow scans the first row of a query into dest.
	queryRow(ctx context.Context, query string, dest ...any) error
	commit(ctx context.Context) error
	rollback(ctx context.Context) error
}

// adaptTransaction recognizes a transaction by its methods, because importing pgx or GORM would add them to the module
// graph of every user. Pools and connections run statements too, but only a transaction can be committed.
func adaptTransaction(tx any) (transaction, error) {
	inner := tx
	if pool, isGORM := unwrapGORM(tx); isGORM {
		inner = pool
	}
	if v := reflect.ValueOf(inner); !v.IsValid() || v.Kind() == reflect.Pointer && v.IsNil() {
		return nil, fmt.Errorf("the transaction (%T) is nil: check the error of the call that began it", tx)
	}
	if std, ok := inner.(stdMethods); ok {
		return stdTx{std}, nil
	}
	if pgx, ok := adaptPgx(inner); ok {
		return pgx, nil
	}
	return nil, fmt.Errorf("this %T is not a transaction: pass a *sql.Tx, a pgx.Tx, the *gorm.DB of a GORM "+
		"transaction, or the transaction that you gave to sqlc's WithTx", tx)
}

// unwrapGORM returns Statement.ConnPool of a *gorm.DB, which is the pool or the transaction that runs its statements.
func unwrapGORM(tx any) (pool any, ok bool) {
	v := reflect.ValueOf(tx)
	for _, name := range []string{"Statement", "ConnPool"} {
		if v = reflect.Indirect(v); v.Kind() != reflect.Struct {
			return nil, false
		}
		field, found := v.Type().FieldByName(name)
		if !found {
			return nil, false
		}
		var err error
		if v, err = v.FieldByIndexErr(field.Index); err != nil {
			return nil, false
		}
	}
	return v.Interface(), true
}

// stdMethods are the methods of a *sql.Tx that wrappers, such as those of GORM and sqlx, have as well.
type stdMethods interface {
	ExecContext(ctx context.Context, statement string, args ...any) (sql.Result, error)
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
	Commit() error
	Rollback() error
}

// stdTx is a transaction of database/sql.
type stdTx struct{ tx stdMethods }

func (t stdTx) exec(ctx context.Context, statement string, args ...any) (int64, error) {
	result, err := t.tx.ExecContext(ctx, statement, args...)
	if err != nil {
		return 0, err
	}
	return result.RowsAffected()
}

func (t stdTx) queryRow(ctx context.Context, query string, dest ...any) error {
	rows, err := t.tx.QueryContext(ctx, query)
	if err != nil {
		return err
	}
	defer rows.Close()
	if rows.Next() {
		return rows.Scan(dest...)
	}
	if err := rows.Err(); err != nil {
		return err
	}
	return sql.ErrNoRows
}

func (t stdTx) commit(context.Context) error   { return t.tx.Commit() }
func (t stdTx) rollback(context.Context) error { return t.tx.Rollback() }

// The parts of pgx.Tx, pgconn.CommandTag and pgx.Row whose signatures mention no type of pgx.
type (
	pgxMethods interface {
		Commit(ctx context.Context) error
		Rollback(ctx context.Context) error
	}
	pgxCommandTag interface{ RowsAffected() int64 }
	pgxRow        interface{ Scan(dest ...any) error }
)

// pgxTx is a pgx.Tx. Its methods Exec and QueryRow return types of pgx, so they are called by reflection.
type pgxTx struct {
	tx                         pgxMethods
	execMethod, queryRowMethod reflect.Value
}

func adaptPgx(tx any) (pgxTx, bool) {
	methods, ok := tx.(pgxMethods)
	if !ok {
		return pgxTx{}, false
	}
	v := reflect.ValueOf(tx) // The names are constants, so the linker can still drop other unused methods.
	t := pgxTx{tx: methods, execMethod: v.MethodByName("Exec"), queryRowMethod: v.MethodByName("QueryRow")}
	return t, isStatementMethod(t.execMethod, reflect.TypeFor[pgxCommandTag](), reflect.TypeFor[error]()) &&
		isStatementMethod(t.queryRowMethod, reflect.TypeFor[pgxRow]())
}

// isStatementMethod reports whether method takes (context.Context, string, ...any) and its results implement the given
// interfaces.
func isStatementMethod(method reflect.Value, results ...reflect.Type) bool {
	if !method.IsValid() {
		return false
	}
	got, want := method.Type(), reflect.TypeFor[func(context.Context, string, ...any)]()
	ok := got.IsVariadic() && got.NumIn() == want.NumIn() && got.NumOut() == len(results)
	for i := 0; ok && i < want.NumIn(); i++ {
		ok = got.In(i) == want.In(i)
	}
	for i := 0; ok && i < len(results); i++ {
		ok = got.Out(i).Implements(results[i])
	}
	return ok
}

func callStatementMethod(ctx context.Context, method reflect.Value, statement string, args []any) []reflect.Value {
	return method.CallSlice([]reflect.Value{reflect.ValueOf(ctx), reflect.ValueOf(statement), reflect.ValueOf(args)})
}

func (t pgxTx) exec(ctx context.Context, statement string, args ...any) (int64, error) {
	results := callStatementMethod(ctx, t.execMethod, statement, args)
	if err, failed := results[1].Interface().(error); failed {
		return 0, err
	}
	return results[0].Interface().(pgxCommandTag).RowsAffected(), nil
}

func (t pgxTx) queryRow(ctx context.Context, query string, dest ...any) error {
	return callStatementMethod(ctx, t.queryRowMethod, query, nil)[0].Interface().(pgxRow).Scan(dest...)
}

func (t pgxTx) commit(ctx context.Context) error   { return t.tx.Commit(ctx) }
func (t pgxTx) rollback(ctx context.Context) error { return t.tx.Rollback(ctx) }
