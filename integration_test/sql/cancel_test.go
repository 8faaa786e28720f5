package sql_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/sqltx"
)

func (db *database) awaitRelayed(t *testing.T) {
	t.Helper()
	natstest.Eventually(t, "the outbox is empty", func() bool { return db.number(t, "SELECT count(*) FROM catga_outbox") == 0 })
}

func expectState(t *testing.T, n *cluster.Node, id string, want jobs.State) {
	t.Helper()
	if job, err := jobs.Get(t.Context(), n, id); job.State != want {
		t.Errorf("job %s is %q, %v; want %s", id, job.State, err, want)
	}
}

// listReuses returns the options under which the ID of a canceled job can be started again.
func listReuses() map[string]cluster.SendOption {
	return map[string]cluster.SendOption{"reusable": jobs.Reusable(), "coalesce": jobs.Coalesce(), "replace": jobs.ReplaceFailed()}
}

func TestStartsAndCancelsKeepTheirOrder(t *testing.T) {
	onEach(t, func(t *testing.T, db *database) {
		ctx, s := t.Context(), newShop(t, db, natstest.Start(t).URL())
		s.join(t, "worker", handleOrderJobs(func(order int) {
			if order < 0 {
				t.Error("a canceled job runs")
			}
		}))
		n := s.join(t, "sender", nil)
		s.createTables(t)
		cancel := func(tx *sql.Tx, id string) error { return s.dbs[n].CancelJob(ctx, tx, id) }
		start := func(tx *sql.Tx, id string, order int, opts ...cluster.SendOption) error {
			return s.dbs[n].StartJob(ctx, tx, id, cluster.Any(), placed{order}, opts...)
		}

		s.startJob(t, n, "later", -1, cluster.After(time.Hour))
		_ = db.transact(ctx, func(tx *sql.Tx) error { return errors.Join(cancel(tx, "later"), errRollBack) })
		db.commit(t, func(tx *sql.Tx) error {
			return errors.Join(start(tx, "dropped", -1), cancel(tx, "dropped"), cancel(tx, "new"), start(tx, "new", 1))
		})
		expectResult(t, n, "new", 1)
		db.awaitRelayed(t)
		expectState(t, n, "dropped", jobs.Canceled)
		expectState(t, n, "later", jobs.Waiting)

		db.commit(t, func(tx *sql.Tx) error {
			return errors.Join(cancel(tx, "later"), cancel(tx, "new"), cancel(tx, "unknown"))
		})
		db.awaitRelayed(t)
		expectState(t, n, "later", jobs.Canceled)
		expectState(t, n, "new", jobs.Done)
		expectNoJob(t, n, "unknown")
		if page, err := jobs.List(ctx, n, jobs.Filter{}); len(page.Jobs) != 3 {
			t.Errorf("got %+v, %v; want three jobs", page.Jobs, err)
		}

		for id, reuse := range listReuses() {
			db.commit(t, func(tx *sql.Tx) error { return errors.Join(start(tx, id, -1, reuse), cancel(tx, id)) })
			db.awaitRelayed(t)
			expectState(t, n, id, jobs.Canceled)
			s.startJob(t, n, id, -1, reuse, cluster.After(time.Hour))
			db.awaitRelayed(t)
			db.commit(t, func(tx *sql.Tx) error { return errors.Join(cancel(tx, id), start(tx, id, 2, reuse)) })
			db.awaitRelayed(t)
			expectResult(t, n, id, 2)
		}
	})
}

// A running job is replaced. The cancellation then returns, as it does if its relay crashes before deleting the row.
func TestRepeatedCancelSparesTheNextJob(t *testing.T) {
	ctx, db := t.Context(), newSQLite(t)
	s := newShop(t, db, natstest.Start(t).URL())
	n := s.join(t, "n", func(n *cluster.Node, db *sqltx.DB) {
		db.EnableJobs()
		jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[placed]) (int, error) {
			jobs.Progress(ctx, m.Body.Order)
			<-ctx.Done()
			return 0, ctx.Err()
		})
	})
	s.createTables(t)
	for id, reuse := range listReuses() {
		awaitRun := func(order string) {
			natstest.Eventually(t, id+" runs with order "+order, func() bool {
				job, _ := jobs.Get(ctx, n, id)
				return job.State == jobs.Running && string(job.Progress) == order
			})
		}
		s.startJob(t, n, id, 1, reuse)
		awaitRun("1")
		db.awaitRelayed(t)
		db.commit(t, func(tx *sql.Tx) error {
			canceled := s.dbs[n].CancelJob(ctx, tx, id)
			_, copied := tx.ExecContext(ctx, "CREATE TABLE relayed AS SELECT * FROM catga_outbox")
			return errors.Join(canceled, copied, s.dbs[n].StartJob(ctx, tx, id, cluster.Any(), placed{2}, reuse))
		})
		awaitRun("2")
		db.awaitRelayed(t)
		db.exec(t, "INSERT INTO catga_outbox SELECT * FROM relayed", "DROP TABLE relayed")
		db.awaitRelayed(t)
		expectState(t, n, id, jobs.Running)
	}
}

// The relay skips the subject of a full queue. A cancellation must still meet the start that waits there.
func TestCancelOfAStartBehindAFullQueue(t *testing.T) {
	onEach(t, func(t *testing.T, db *database) {
		ctx, s := t.Context(), newShop(t, db, natstest.Start(t).URL())
		s.maxBytes = 1 << 20
		db.migrate(t)
		n := s.join(t, "n", func(n *cluster.Node, db *sqltx.DB) {
			db.EnableJobs()
			jobs.Handle(n, func(context.Context, *cluster.Msg[archived]) (int, error) { return 0, nil })
		})
		if err := n.Pause(archived{}.Kind()); err != nil {
			t.Fatal(err)
		}
		large := archived{strings.Repeat("x", 100_000)}
		natstest.Eventually(t, "the stream is full", func() bool { return errors.Is(n.Send(ctx, cluster.Any(), large), cluster.ErrFull) })
		s.send(t, n, true, cluster.Any(), large)
		s.log.Await(t, "cannot send committed messages")
		db.commit(t, func(tx *sql.Tx) error {
			return errors.Join(s.dbs[n].StartJob(ctx, tx, "job", cluster.Any(), archived{}), s.dbs[n].CancelJob(ctx, tx, "job"))
		})
		natstest.Eventually(t, "only the message is left", func() bool { return db.number(t, "SELECT count(*) FROM catga_outbox") == 1 })
		expectState(t, n, "job", jobs.Canceled)
	})
}

func TestCancelJobMistakes(t *testing.T) {
	s := newShop(t, newSQLite(t), natstest.Start(t).URL())
	n := s.join(t, "n", nil)
	for want, id := range map[string]string{"EnableJobs": "x", "the ID is empty": ""} {
		err := s.db.transact(t.Context(), func(tx *sql.Tx) error { return s.dbs[n].CancelJob(t.Context(), tx, id) })
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}

func TestHungMemberIsNotProbedByEveryCancel(t *testing.T) {
	s := newShop(t, newSQLite(t), natstest.Start(t).URL())
	var probes atomic.Int32
	release := make(chan struct{})
	defer close(release)
	s.join(t, "hung", func(n *cluster.Node, _ *sqltx.DB) {
		n.HandleRaw("catga.outbox.main", func(_ context.Context, m *cluster.Msg[cluster.Raw]) (cluster.Raw, error) {
			probes.Add(1)
			<-release
			return m.Body, nil
		})
	})
	n := s.join(t, "n", nil)
	s.createTables(t)
	s.db.commit(t, func(tx *sql.Tx) error {
		return errors.Join(s.dbs[n].CancelJob(t.Context(), tx, "a"), s.dbs[n].CancelJob(t.Context(), tx, "b"))
	})
	if got := probes.Load(); got > 1 {
		t.Errorf("the member was probed %d times", got)
	}
}

// More rows wait behind a replacement than a page holds. They keep their order, and the other keys pass them.
func TestRowsBehindAReplacementDelayNoOtherKey(t *testing.T) {
	natstest.Scenario(t)
	const backlog, others = 1200, 40
	ctx, db := t.Context(), newSQLite(t)
	s := newShop(t, db, natstest.Start(t).URL())
	release := make(chan struct{})
	var undoing atomic.Bool
	var next, passed atomic.Int64
	n := s.join(t, "worker", func(n *cluster.Node, tx *sqltx.DB) {
		tx.EnableJobs()
		jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[placed]) (bool, error) {
			switch order := int64(m.Body.Order); {
			case order < 0:
				jobs.Undo(ctx, "refund", func(context.Context) error { undoing.Store(true); <-release; return nil })
				return false, &cluster.HandlerError{Code: 409}
			case m.Key != "ann":
				passed.Add(1)
			case !next.CompareAndSwap(order, order+1):
				natstest.Violationf(t, "order %d runs in place of %d", order, next.Load())
			}
			return true, nil
		})
	})
	s.createTables(t)
	defer close(release)
	if err := jobs.Start(ctx, n, "0", cluster.Key("ann"), placed{-1}); err != nil {
		t.Fatal(err)
	}
	natstest.Eventually(t, "the undo runs", undoing.Load)
	var items []jobs.BatchItem
	for i := range backlog + others {
		key := "ann"
		if i >= backlog {
			key = fmt.Sprint("customer ", i)
		}
		items = append(items, jobs.BatchItem{ID: fmt.Sprint(i), To: cluster.Key(key), Message: placed{i}})
	}
	db.commit(t, func(tx *sql.Tx) error { return s.dbs[n].StartJobs(ctx, tx, items, jobs.ReplaceFailed()) })
	natstest.Eventually(t, "the other keys run", func() bool { return passed.Load() == others })
	release <- struct{}{}
	db.awaitRelayed(t)
	natstest.Eventually(t, "the backlog begins to run", func() bool { return next.Load() > 100 })
}
