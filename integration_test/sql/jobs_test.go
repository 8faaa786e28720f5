package sql_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/sqltx"
)

// handleOrderJobs enables jobs, and registers a handler whose result is the order.
func handleOrderJobs(run func(order int)) func(*cluster.Node, *sqltx.DB) {
	return func(n *cluster.Node, db *sqltx.DB) {
		db.EnableJobs()
		jobs.Handle(n, func(_ context.Context, m *cluster.Msg[placed]) (int, error) {
			run(m.Body.Order)
			return m.Body.Order, nil
		})
	}
}

// observe returns a node that has no access to the database.
func (s *shop) observe(t *testing.T) *cluster.Node {
	t.Helper()
	nc, err := cluster.Dial(t.Context(), s.url)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	n, err := cluster.New(nc, cluster.Config{Cluster: "shop"})
	if err == nil {
		t.Cleanup(func() { _ = n.Close() })
		err = n.Observe(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// startJob commits a transaction that starts one job.
func (s *shop) startJob(t *testing.T, n *cluster.Node, id string, order int, opts ...cluster.SendOption) {
	t.Helper()
	err := s.db.transact(t.Context(), func(tx *sql.Tx) error {
		return s.dbs[n].StartJob(t.Context(), tx, id, cluster.Any(), placed{order}, opts...)
	})
	if err != nil {
		t.Fatal(err)
	}
}

func expectResult(t *testing.T, n *cluster.Node, id string, want int) {
	t.Helper()
	if got, err := jobs.Result[int](t.Context(), n, id); got != want || err != nil {
		natstest.Violationf(t, "the result of %s is %d, %v; want %d", id, got, err, want)
	}
}

func expectNoJob(t *testing.T, n *cluster.Node, id string) {
	t.Helper()
	if job, err := jobs.Get(t.Context(), n, id); !errors.Is(err, jobs.ErrNotFound) {
		natstest.Violationf(t, "got %+v, %v; want no job %s", job, err, id)
	}
}

func TestJobExistsIfAndOnlyIfCommitted(t *testing.T) {
	onEach(t, func(t *testing.T, db *database) {
		var runs atomic.Int32
		ctx, s := t.Context(), newShop(t, db, natstest.Start(t).URL())
		n := s.join(t, "n", handleOrderJobs(func(int) { runs.Add(1) }))
		other := s.observe(t)
		expectNoJob(t, other, "before the tables exist")
		s.createTables(t)
		const rounds = 20
		for order := range rounds {
			id := fmt.Sprint("order ", order)
			err := db.transact(ctx, func(tx *sql.Tx) error {
				if err := s.dbs[n].StartJob(ctx, tx, id, cluster.Any(), placed{-1}); err != nil {
					return err
				}
				expectNoJob(t, other, id)
				return errRollBack
			})
			if !errors.Is(err, errRollBack) {
				t.Fatal(err)
			}
			expectNoJob(t, other, id)
			s.startJob(t, n, id, order)
			expectResult(t, other, id, order)
			s.startJob(t, n, id, order)
		}
		natstest.Eventually(t, "the outbox is empty", func() bool { return db.number(t, "SELECT count(*) FROM catga_outbox") == 0 })
		if got := runs.Load(); got != rounds {
			natstest.Violationf(t, "%d jobs ran %d times", rounds, got)
		}
	})
}

// No relay runs, because a node without the database has won the election. Lookups alone make the jobs visible.
func TestJobIsFoundInTheOutbox(t *testing.T) {
	onEach(t, func(t *testing.T, db *database) {
		ctx, s, other := t.Context(), newShop(t, db, natstest.Start(t).URL()), newSQLite(t)
		impostor := newShop(t, other, s.url)
		relay := impostor.join(t, "relay", nil)
		impostor.createTables(t)
		natstest.Eventually(t, "the relay is elected", func() bool {
			holder, _ := relay.Holder(ctx, "sqltx.main")
			return holder.Node == "relay"
		})
		ran := make(chan int, 200)
		n := s.join(t, "n", handleOrderJobs(func(order int) { ran <- order }))
		s.createTables(t)
		const count = 150
		err := db.transact(ctx, func(tx *sql.Tx) (err error) {
			for order := 0; order < count && err == nil; order++ {
				err = s.dbs[n].StartJob(ctx, tx, fmt.Sprint(order), cluster.Key("k"), placed{order})
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		observer := s.observe(t)
		if err := jobs.Cancel(ctx, observer, "0"); err != nil {
			t.Fatal(err)
		}
		err = jobs.Start(ctx, n, "replaced", cluster.Any(), placed{}, cluster.After(time.Hour))
		if err := errors.Join(err, jobs.Cancel(ctx, n, "replaced")); err != nil {
			t.Fatal(err)
		}
		s.startJob(t, n, "replaced", 0, jobs.ReplaceFailed(), cluster.After(time.Hour))
		if err := jobs.Signal(ctx, observer, "replaced", "go", true); err != nil {
			t.Errorf("the committed replacement of a canceled job is not found: %v", err)
		}
		var lookups sync.WaitGroup
		for order := 1; order < count; order += 2 {
			lookups.Go(func() {
				if job, err := jobs.Get(ctx, observer, fmt.Sprint(order)); job.State != jobs.Waiting {
					natstest.Violationf(t, "job %d: got %+v, %v", order, job, err)
				}
			})
		}
		lookups.Wait()
		if err := relay.Leave(ctx); err != nil {
			t.Fatal(err)
		}
		for want := 1; want < count; want++ {
			if got := <-ran; got != want {
				natstest.Violationf(t, "job %d ran instead of %d", got, want)
			}
		}
	})
}

func TestJobIsCommittedWithoutNATS(t *testing.T) {
	admin, srv := newPostgresDatabase(t), natstest.Start(t)
	pool, shared := newPgxPool(t, admin.Name)
	ctx, s := t.Context(), newShop(t, &database{source: admin.source, DB: shared}, srv.URL())
	n := s.join(t, "n", handleOrderJobs(func(int) {}))
	s.createTables(t)
	other := s.observe(t)
	srv.Kill()
	err := pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
		return errors.Join(s.dbs[n].StartJob(ctx, tx, "plain", cluster.Any(), placed{1}),
			s.dbs[n].StartJob(ctx, tx, "series", cluster.Any(), placed{2}, jobs.Coalesce()))
	})
	if err != nil {
		t.Fatal(err)
	}
	srv.RestartNoWait(t)
	for i, id := range []string{"plain", "series"} {
		natstest.Eventually(t, "NATS is back", func() bool {
			_, err := jobs.Get(ctx, other, id)
			if errors.Is(err, jobs.ErrNotFound) {
				natstest.Violationf(t, "%s: %v", id, err)
			}
			return err == nil
		})
		expectResult(t, other, id, i+1)
	}

	// Without a node that can search the outbox, nobody can tell whether a job exists.
	if err := n.Leave(ctx); err != nil {
		t.Fatal(err)
	}
	if _, err := jobs.Get(ctx, other, "unknown"); errors.Is(err, jobs.ErrNotFound) || cluster.HTTPStatus(err) != 503 {
		t.Errorf("got %v, want an error with status 503", err)
	}
}

func TestSeriesInTransactions(t *testing.T) {
	onEach(t, func(t *testing.T, db *database) {
		s, ran, edited := newShop(t, db, natstest.Start(t).URL()), make(chan int, 100), make(chan bool)
		n := s.join(t, "n", handleOrderJobs(func(order int) {
			ran <- order
			select {
			case <-edited:
			case <-t.Context().Done():
			}
		}))
		s.createTables(t)
		other := s.observe(t)
		s.startJob(t, n, "reindex", 0, jobs.Coalesce())
		<-ran
		const edits = 50
		for version := 1; version <= edits; version++ {
			s.startJob(t, n, "reindex", version, jobs.Coalesce())
		}
		if job, err := jobs.Get(t.Context(), other, "reindex"); err != nil { // This waits for the relay.
			t.Fatal(job, err)
		}
		close(edited)
		expectResult(t, other, "reindex", edits)
		if len(ran) != 1 {
			natstest.Violationf(t, "%d more runs followed, want 1", len(ran))
		}
		for order := range 10 { // Result must not return the previous run's result while the start is in the outbox.
			s.startJob(t, n, "export", order, jobs.Reusable())
			expectResult(t, other, "export", order)
		}
	})
}

func TestStartJobMistakes(t *testing.T) {
	ctx, s := t.Context(), newShop(t, newSQLite(t), natstest.Start(t).URL())
	plain := s.join(t, "plain", func(n *cluster.Node, _ *sqltx.DB) {
		jobs.Handle(n, func(context.Context, *cluster.Msg[archived]) (int, error) { return 0, nil })
	})
	s.createTables(t)
	for want, id := range map[string]string{"EnableJobs": "x", "the ID is empty": ""} {
		err := s.db.transact(ctx, func(tx *sql.Tx) error { return s.dbs[plain].StartJob(ctx, tx, id, cluster.Any(), archived{}) })
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}

	n := s.join(t, "n", handleOrderJobs(func(int) {}))
	if err := jobs.Start(ctx, n, "taken", cluster.Any(), archived{}); err != nil {
		t.Fatal(err)
	}
	s.startJob(t, n, "taken", 1)
	s.startJob(t, n, "taken", 2, jobs.Coalesce())
	natstest.Eventually(t, "both starts are dead letters", func() bool {
		letters := 0
		for _, err := range n.DeadLetters().List(ctx, placed{}.Kind()) {
			if err == nil {
				letters++
			}
		}
		return letters == 2
	})
	expectResult(t, n, "taken", 0)
}
