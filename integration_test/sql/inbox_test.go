package sql_test

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"encoding/hex"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/sqltx"
)

// inboxID returns, as a SQL literal, the row by which every release recognizes a handled order.
func inboxID(db *database, id string) string {
	sum := sha256.Sum256([]byte(placed{}.Kind() + " " + id))
	if db.dialect() == sqltx.Postgres {
		return `'\x` + hex.EncodeToString(sum[:16]) + `'`
	}
	return "x'" + hex.EncodeToString(sum[:16]) + "'"
}

// Services that share a database either each handle a message, or report that they skipped it.
func TestServicesShareAnInbox(t *testing.T) {
	onEach(t, func(t *testing.T, db *database) {
		s := newShop(t, db, natstest.Start(t).URL())
		tx := s.dbs[s.join(t, "n", nil)]
		s.createTables(t)
		var ran []string
		bill := func(context.Context, *sql.Tx, *cluster.Msg[placed]) error { ran = append(ran, "bill"); return nil }
		ship := func(context.Context, *sql.Tx, *cluster.Msg[placed]) error { ran = append(ran, "ship"); return nil }
		type delivery struct {
			handler func(context.Context, *cluster.Msg[placed]) error
			order   int
			key     string
		}
		var (
			billOnce = delivery{handler: sqltx.Once(tx, bill)}
			shipOnce = delivery{handler: sqltx.Once(tx, ship)}
			billing  = delivery{handler: sqltx.OnceAs(tx, "billing", bill)}
			shipping = delivery{handler: sqltx.OnceAs(tx, "shipping", ship)}
		)
		db.exec(t, fmt.Sprintf("INSERT INTO catga_inbox (id, handled_at) VALUES (%s, %d)",
			inboxID(db, "earlier release"), time.Now().UnixMilli()))
		for _, c := range []struct {
			id         string
			deliveries []delivery
			ran        []string
			warnings   int
		}{
			{"redelivery", []delivery{billOnce, billOnce}, []string{"bill"}, 0},
			{"two handlers", []delivery{billOnce, shipOnce}, []string{"bill"}, 1},
			{"other body", []delivery{billOnce, {handler: billOnce.handler, order: 2}}, []string{"bill"}, 1},
			{"other key", []delivery{billing, {handler: billing.handler, key: "k"}}, []string{"bill"}, 1},
			{"two consumers", []delivery{billing, shipping, shipping, billing}, []string{"bill", "ship"}, 0},
			{"update to OnceAs", []delivery{billOnce, billing, billing}, []string{"bill"}, 0},
			{"rollback to Once", []delivery{billing, billOnce}, []string{"bill"}, 0},
			{"only one is named", []delivery{billOnce, shipping}, []string{"bill"}, 1},
			{"earlier release", []delivery{billOnce, billing}, nil, 2},
		} {
			ran = nil
			before := s.log.Count("sqltx.OnceAs")
			for _, d := range c.deliveries {
				if err := d.handler(t.Context(), &cluster.Msg[placed]{ID: c.id, Key: d.key, Body: placed{d.order}}); err != nil {
					t.Fatal(c.id, err)
				}
			}
			if warnings := s.log.Count("sqltx.OnceAs") - before; !slices.Equal(ran, c.ran) || warnings != c.warnings {
				t.Errorf("%s: ran %v with %d warnings, want %v with %d", c.id, ran, warnings, c.ran, c.warnings)
			}
			if db.number(t, "SELECT count(*) FROM catga_inbox WHERE id = "+inboxID(db, c.id)) != 1 {
				t.Errorf("%s: an earlier release would handle the message again", c.id)
			}
		}
	})
}

// A starting process neither waits for running handlers nor blocks them.
func TestCreateTablesBesideAHandler(t *testing.T) {
	onEach(t, func(t *testing.T, db *database) {
		s := newShop(t, db, natstest.Start(t).URL())
		tx := s.dbs[s.join(t, "n", nil)]
		s.createTables(t)
		err := sqltx.Once(tx, func(ctx context.Context, _ *sql.Tx, _ *cluster.Msg[placed]) error {
			ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
			defer cancel()
			return tx.CreateTables(ctx)
		})(t.Context(), &cluster.Msg[placed]{ID: "1"})
		if err != nil {
			t.Error(err)
		}
	})
}
