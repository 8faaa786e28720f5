package sql_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/sqltx"
)

// A message is sent if its transaction is committed, and only then. Those of a key keep their order.
func TestCommittedMessagesAreSent(t *testing.T) {
	onEach(t, func(t *testing.T, db *database) {
		got := make(chan *cluster.Msg[placed], 100)
		s := newShop(t, db, natstest.Start(t).URL())
		s.join(t, "worker", handlePlaced(got))
		s.createTables(t)
		sender := s.join(t, "sender", nil)
		var took []time.Duration
		for i := range 60 {
			committed := s.send(t, sender, i%3 != 0, cluster.Key("k"), placed{i})
			if i%3 == 0 {
				continue
			}
			m := <-got
			took = append(took, time.Since(committed))
			if m.Body.Order != i || m.From != "sender" {
				natstest.Violationf(t, "after the transaction %d, the message %d arrives from %s", i, m.Body.Order, m.From)
			}
		}
		slices.Sort(took)
		t.Logf("from the commit to the handler: p50 %v, max %v", took[len(took)/2], took[len(took)-1])
		if took[len(took)/2] > 250*time.Millisecond { // as if nobody had looked into the table at once
			natstest.Latef(t, "messages wait in the table")
		}
		tx, err := db.BeginTx(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		const many = 600 // more than a page
		for i := range many {
			if err := s.dbs[sender].Send(t.Context(), tx, cluster.Key("k"), placed{i}); err != nil {
				t.Fatal(err)
			}
		}
		if err := tx.Commit(); err != nil {
			t.Fatal(err)
		}
		for i := range many {
			if m := <-got; m.Body.Order != i {
				t.Fatalf("%d arrives instead of %d", m.Body.Order, i)
			}
		}
	})
}

// A subject that NATS refuses, here because its stream is full, holds up no other one. Its messages are sent when there is
// room.
func TestRefusedMessagesHoldUpNoOthers(t *testing.T) {
	onEach(t, func(t *testing.T, db *database) {
		got, large := make(chan *cluster.Msg[placed], 100), make(chan *cluster.Msg[archived], 100)
		s := newShop(t, db, natstest.Start(t).URL())
		s.maxBytes = 1 << 20
		worker := s.join(t, "worker", func(n *cluster.Node, db *sqltx.DB) {
			handlePlaced(got)(n, db)
			cluster.Handle(n, func(_ context.Context, m *cluster.Msg[archived]) error {
				large <- m
				return nil
			})
		})
		s.createTables(t)
		if err := worker.Pause(archived{}.Kind()); err != nil {
			t.Fatal(err)
		}
		const many = 30
		for range many {
			s.send(t, worker, true, cluster.Any(), archived{Text: strings.Repeat("x", 100_000)})
		}
		natstest.Eventually(t, "the stream is full", func() bool {
			return errors.Is(worker.Send(t.Context(), cluster.Any(), archived{Text: strings.Repeat("x", 100_000)}), cluster.ErrFull)
		})
		s.send(t, worker, true, cluster.To("worker"), placed{17})
		<-got
		if left := db.number(t, "SELECT count(*) FROM catga_outbox"); left < many/2 {
			t.Errorf("only %d messages wait", left)
		}
		if err := worker.Resume(archived{}.Kind()); err != nil {
			t.Fatal(err)
		}
		for range many {
			<-large
		}
	})
}

// Transactions go on while NATS is away. Their messages are sent when it is back.
func TestTransactionsWithoutNATS(t *testing.T) {
	onEach(t, func(t *testing.T, db *database) {
		srv := natstest.Start(t)
		got := make(chan *cluster.Msg[placed], 100)
		s := newShop(t, db, srv.URL())
		n := s.join(t, "n", handlePlaced(got))
		s.createTables(t)
		srv.Kill()
		begin := time.Now()
		for i := range 3 {
			s.send(t, n, true, cluster.Key("k"), placed{i})
		}
		if took := time.Since(begin); took > 20*time.Second {
			t.Errorf("three transactions take %v", took)
		}
		srv.Restart(t)
		for i := range 3 {
			if m := <-got; m.Body.Order != i {
				natstest.Violationf(t, "%d arrives instead of %d", m.Body.Order, i)
			}
		}
	})
}

// An error names a table that is missing, and has the SQL that creates it.
func TestMissingTables(t *testing.T) {
	onEach(t, func(t *testing.T, db *database) {
		s := newShop(t, db, natstest.Start(t).URL())
		failed := make(chan error, 100)
		n := s.join(t, "n", func(n *cluster.Node, db *sqltx.DB) {
			handle := sqltx.Once(db, func(context.Context, *sql.Tx, *cluster.Msg[placed]) error { return nil })
			cluster.Handle(n, func(ctx context.Context, m *cluster.Msg[placed]) error {
				err := handle(ctx, m)
				failed <- err
				return err
			})
		})
		tx, err := db.BeginTx(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		sent := s.dbs[n].Send(t.Context(), tx, cluster.Any(), placed{})
		_ = tx.Rollback()
		if err := n.Send(t.Context(), cluster.Any(), placed{}); err != nil {
			t.Fatal(err)
		}
		for verb, err := range map[string]error{"send: ": sent, "once: ": <-failed} {
			_, advice, _ := strings.Cut(fmt.Sprint(err), "or this SQL:\n")
			if !strings.HasPrefix(fmt.Sprint(err), "sqltx: "+verb) || !strings.Contains(err.Error(), "catga_") || advice != db.dialect().Schema() {
				t.Error(err)
			}
		}
		for statement := range strings.SplitSeq(db.dialect().Schema(), ";\n") {
			if statement != "" {
				db.exec(t, statement)
			}
		}
		s.createTables(t) // changes nothing
		for err := range failed {
			if err == nil {
				break
			}
		}
	})
}
