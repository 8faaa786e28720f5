package dashboard

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/natstest/fakesql"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/sqltx"
	"github.com/catga/catga-go/state"
)

func TestStuckOutboxIsAFinding(t *testing.T) {
	natstest.Heavy(t)
	for _, c := range []struct {
		name, refused, detail string
		hasAge                bool
	}{
		{"no privilege to delete", "DELETE FROM catga_outbox", "is still in catga_outbox", true},
		{"outage", "SELECT", "No node can read", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			runScene(t, func(s *scene) {
				var isBroken atomic.Bool
				pool := sql.OpenDB(fakesql.NewWithFaults(func(statement string) error {
					if isBroken.Load() && strings.HasPrefix(statement, c.refused) {
						return errors.New("refused for " + secret)
					}
					return nil
				}))
				s.t.Cleanup(func() { _ = pool.Close() })
				var db *sqltx.DB
				for _, id := range []string{"shop-1", "shop-2"} {
					s.Node(id, func(n *cluster.Node) {
						db = sqltx.New(n, "shop", pool, sqltx.Postgres)
						cluster.Handle(n, func(context.Context, *cluster.Msg[receipt]) error { return nil })
					})
				}
				s.wait(5 * time.Second)
				s.wantText(scrape(s.sender), `catga_outbox_oldest_seconds{database="shop"} 0`)

				tx, err := pool.BeginTx(s.t.Context(), nil)
				s.must(err)
				s.must(db.Send(s.t.Context(), tx, cluster.Any(), receipt{}))
				isBroken.Store(true)
				s.must(tx.Commit())
				s.wait(50 * time.Second)
				s.wantCodes()

				s.wait(20 * time.Second)
				_, f, _ := s.diagnose(codeOutboxStuck)
				metrics := scrape(s.sender)
				s.wantText(f.Detail+metrics, c.detail, secret, `code="outbox_stuck",level="warn",role="symptom",subject="shop"`)
				if hasAge := strings.Contains(metrics, `catga_outbox_oldest_seconds{database="shop"} 6`); hasAge != c.hasAge {
					s.t.Errorf("an age of about a minute is reported: %v, want %v", hasAge, c.hasAge)
				}

				s.wait(4 * time.Minute)
				s.wantText(scrape(s.sender), `code="outbox_stuck",level="bad"`)

				isBroken.Store(false)
				s.wait(10 * time.Second)
				s.wantCodes()
			})
		})
	}
}

func TestStuckOutboxOfAStoreIsAFinding(t *testing.T) {
	natstest.Heavy(t)
	runScene(t, func(s *scene) {
		ctx := s.t.Context()
		n := s.Node("shop-1", func(n *cluster.Node) {
			cluster.Handle(n, func(context.Context, *cluster.Msg[receipt]) error { return nil })
		})
		orders, err := state.Open[int](ctx, n, "orders")
		s.must(err)
		packed, err := n.Pack(ctx, cluster.Any(), receipt{})
		s.must(err)

		js, err := jetstream.New(n.Conn())
		s.must(err)
		work, err := js.Stream(ctx, wire.Cluster(n.Cluster()).Stream(wire.Work))
		s.must(err)
		full := work.CachedInfo().Config
		full.MaxBytes = 1
		_, err = js.UpdateStream(ctx, full)
		s.must(err)

		_, err = orders.Update(ctx, "17", func(*int) error { return nil }, state.Send(packed...))
		s.must(err)
		s.wait(68 * time.Second)
		_, f, _ := s.diagnose(codeOutboxStuck)
		s.wantText(f.Detail+scrape(s.sender), "is still in the store", "full", `catga_outbox_oldest_seconds{database="state.orders"} 6`)

		_, err = js.UpdateStream(ctx, work.CachedInfo().Config)
		s.must(err)
		s.wait(10 * time.Second)
		s.wantText(scrape(s.sender), `catga_outbox_oldest_seconds{database="state.orders"} 0`)
	})
}

func TestRowWithoutARelayIsAFinding(t *testing.T) {
	natstest.Heavy(t)
	runScene(t, func(s *scene) {
		ctx := s.t.Context()
		worker := s.Node("worker", func(n *cluster.Node) {
			cluster.Handle(n, func(context.Context, *cluster.Msg[receipt]) error { return nil })
		})
		packed, err := worker.Pack(ctx, cluster.Any(), receipt{})
		s.must(err)

		tool, err := cluster.New(worker.Conn(), cluster.Config{Cluster: worker.Cluster()}) // It never connects to the cluster.
		s.must(err)
		orders, err := state.Open[int](ctx, tool, "orders")
		s.must(err)
		_, err = orders.Update(ctx, "17", func(*int) error { return nil }, state.Send(packed...))
		s.must(err)
		s.must(tool.Close())
		s.wait(50 * time.Second)
		s.wantCodes()

		s.wait(15 * time.Second)
		_, f, _ := s.diagnose(codeOutboxStuck)
		s.wantText(f.Detail+scrape(s.sender), "No running member relays it", `catga_outbox_oldest_seconds{database="state.orders"} 6`)

		_, err = state.Open[int](ctx, worker, "orders")
		s.must(err)
		s.wait(10 * time.Second)
		s.wantCodes()
	})
}
