package sql_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/sqltx"
)

// worker is a process that changes the database in transactions, with messages, and handles them.
type worker struct {
	URL, ID string
	DB      source
	Relay   string // the name of the database
	Idle    bool   // it only handles messages

	log     *os.File
	process *natstest.Child
}

// accounts is how many rows the transactions change.
const accounts = 10

// The messages of the workers.
type (
	moved   struct{ Account, N int } // the N-th change of an account, with the account as key
	ordered struct{ ID string }      // answered with a message
	shipped struct{ ID string }
)

func (moved) Kind() string   { return "account.moved" }
func (ordered) Kind() string { return "ordered" }
func (shipped) Kind() string { return "shipped" }

func (w *worker) start(t *testing.T) {
	t.Helper()
	if w.log == nil {
		var err error
		if w.log, err = os.Create(filepath.Join(t.TempDir(), w.ID)); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if text, _ := os.ReadFile(w.log.Name()); t.Failed() {
				t.Logf("log of %s:\n%s", w.ID, text[max(0, len(text)-20_000):])
			}
			_ = w.log.Close()
		})
	}
	cmd := natstest.Role(*w)
	cmd.Stderr = w.log
	w.process = natstest.Spawn(t, cmd)
}

// work is the main of a worker.
func work(w worker) error {
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		natstest.AwaitEndOfInput()
		cancel()
	}()
	db, err := w.DB.open()
	if err != nil {
		return err
	}
	nc, err := cluster.Dial(ctx, w.URL)
	if err != nil {
		return err
	}
	n, err := cluster.New(nc, cluster.Config{Cluster: "shop", Node: w.ID, Log: slog.New(slog.NewTextHandler(os.Stderr, nil))})
	if err != nil {
		return err
	}
	tx := sqltx.New(n, w.Relay, db, w.DB.dialect())
	w.handle(n, tx)
	for err = n.Join(ctx); err != nil; err = n.Join(ctx) { // NATS may be away
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return err
		}
	}
	for !w.Idle && ctx.Err() == nil {
		if err := w.transact(ctx, db, tx); err != nil {
			n.Config().Log.Info("a transaction failed", "err", err)
		}
		time.Sleep(time.Duration(rand.IntN(40)) * time.Millisecond) // This paces the transactions.
	}
	<-ctx.Done()
	return n.Close()
}

// transact changes an account, stores an order, and sends a message for each. One of ten transactions is rolled back.
func (w *worker) transact(ctx context.Context, db *sql.DB, tx *sqltx.DB) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	x, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer func() { _ = x.Rollback() }()
	m := moved{Account: rand.IntN(accounts)}
	if _, err := x.ExecContext(ctx, fmt.Sprintf("UPDATE accounts SET n = n + 1 WHERE id = %d", m.Account)); err != nil {
		return err
	}
	if err := x.QueryRowContext(ctx, fmt.Sprintf("SELECT n FROM accounts WHERE id = %d", m.Account)).Scan(&m.N); err != nil {
		return err
	}
	if err := tx.Send(ctx, x, cluster.Key(fmt.Sprint(m.Account)), m); err != nil {
		return err
	}
	order := ordered{fmt.Sprintf("%s-%x", w.ID, rand.Uint64())}
	if _, err := x.ExecContext(ctx, "INSERT INTO orders (id) VALUES ('"+order.ID+"')"); err != nil {
		return err
	}
	if err := tx.Send(ctx, x, cluster.Any(), order); err != nil {
		return err
	}
	if rand.IntN(10) == 0 {
		return nil
	}
	return x.Commit()
}

// handle notes in the database what the messages have done.
func (w *worker) handle(n *cluster.Node, tx *sqltx.DB) {
	often := cluster.Retry(cluster.RetryPolicy{Retries: cluster.Forever, Min: 50 * time.Millisecond, Max: time.Second})
	effect := func(ctx context.Context, x *sql.Tx, what, id string) error {
		_, err := x.ExecContext(ctx, fmt.Sprintf("INSERT INTO effects (what, id) VALUES ('%s', '%s')", what, id))
		return err
	}
	cluster.Handle(n, sqltx.Once(tx, func(ctx context.Context, x *sql.Tx, m *cluster.Msg[moved]) error {
		done, err := x.ExecContext(ctx, fmt.Sprintf("UPDATE accounts SET applied = %d WHERE id = %d AND applied = %d", m.Body.N, m.Body.Account, m.Body.N-1))
		if err != nil {
			return err
		}
		if rows, err := done.RowsAffected(); err != nil || rows == 1 {
			return err
		}
		return effect(ctx, x, "disorder", fmt.Sprint(m.Body))
	}), often)
	cluster.Handle(n, sqltx.Once(tx, func(ctx context.Context, x *sql.Tx, m *cluster.Msg[ordered]) error {
		err := errors.Join(effect(ctx, x, "ordered", m.Body.ID), tx.Send(ctx, x, cluster.Any(), shipped(m.Body)))
		if rand.IntN(20) == 0 {
			return errors.New("the handler fails at times")
		}
		return err
	}), often)
	cluster.Handle(n, sqltx.Once(tx, func(ctx context.Context, x *sql.Tx, m *cluster.Msg[shipped]) error {
		return effect(ctx, x, "shipped", m.Body.ID)
	}), often)
}
