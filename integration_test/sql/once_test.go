package sql_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/sqltx"
)

// A message is delivered several times, also at the same moment, and its handler fails at first. Its effect on the database
// happens once, and what the handler sends is sent once.
func TestOnce(t *testing.T) {
	onEach(t, func(t *testing.T, db *database) {
		s := newShop(t, db, natstest.Start(t).URL())
		const orders, copies = 10, 5
		got, done := make(chan *cluster.Msg[archived], orders*copies), make(chan bool, orders*copies)
		handle := func(n *cluster.Node, tx *sqltx.DB) {
			once := sqltx.Once(tx, func(ctx context.Context, x *sql.Tx, m *cluster.Msg[placed]) error {
				if _, err := x.ExecContext(ctx, fmt.Sprintf("INSERT INTO effects (id) VALUES (%d)", m.Body.Order)); err != nil {
					return err
				}
				if err := tx.Send(ctx, x, cluster.Any(), archived{Text: m.ID}); err != nil || m.Attempt > 1 {
					return err
				}
				return errors.New("the first attempt fails")
			})
			cluster.Handle(n, func(ctx context.Context, m *cluster.Msg[placed]) error {
				err := once(ctx, m)
				if err == nil {
					done <- true
				}
				return err
			})
			cluster.Handle(n, func(_ context.Context, m *cluster.Msg[archived]) error {
				got <- m
				return nil
			})
		}
		db.exec(t, "CREATE TABLE effects (id BIGINT)")
		a := s.join(t, "a", handle)
		s.createTables(t)
		s.join(t, "b", handle)
		js, err := jetstream.New(a.Conn())
		if err != nil {
			t.Fatal(err)
		}
		for order := range orders {
			for n := range copies { // the server does not know that they are the same
				_, err := js.PublishMsg(t.Context(), &nats.Msg{
					Subject: "catga.shop.work.order.placed", Data: fmt.Appendf(nil, `{"Order": %d}`, order),
					Header: nats.Header{"Nats-Msg-Id": {fmt.Sprint(order, "-", n)}, "Catga-Id": {fmt.Sprint(order)}},
				})
				if err != nil {
					t.Fatal(err)
				}
			}
		}
		for range orders * copies {
			<-done
		}
		seen := map[string]bool{}
		for range orders {
			seen[(<-got).Body.Text] = true
		}
		if len(seen) != orders {
			natstest.Violationf(t, "%d of %d handlers have sent their message", len(seen), orders)
		}
		if all := db.number(t, "SELECT count(*) FROM effects"); all != orders {
			natstest.Violationf(t, "%d effects of %d messages", all, orders)
		}
	})
}

// A call has no ID by which it could be known again.
func TestOnceNeedsAStoredMessage(t *testing.T) {
	db := newSQLite(t)
	s := newShop(t, db, natstest.Start(t).URL())
	s.join(t, "n", func(_ *cluster.Node, db *sqltx.DB) {
		err := sqltx.Once(db, func(context.Context, *sql.Tx, *cluster.Msg[placed]) error { return nil })(t.Context(), &cluster.Msg[placed]{})
		if err == nil || !strings.Contains(err.Error(), "AtMostOnce") {
			t.Error(err)
		}
	})
}
