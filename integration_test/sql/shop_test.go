// Package sql_test checks the guarantees of package sqltx on real databases, which the tests start. Its module is not
// in the workspace, so run these commands in this directory with GOWORK=off:
//
//	go test ./...                  # PostgreSQL and SQLite
//	go test ./... -long -timeout 0 # MySQL and MariaDB as well, with 5 min of faults for each database
//	go test -run TestFaults -faults 5m -servers 3 -timeout 0
package sql_test

import (
	"context"
	"io"
	"log/slog"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/sqltx"
)

// The messages of the tests.
type (
	placed   struct{ Order int }
	archived struct{ Text string }
)

func (placed) Kind() string   { return "order.placed" }
func (archived) Kind() string { return "order.archived" }

// shop is a cluster with a database.
type shop struct {
	db       *database
	url      string
	maxBytes int64
	dbs      map[*cluster.Node]*sqltx.DB
	log      natstest.Transcript // of all nodes
}

func newShop(t *testing.T, db *database, url string) *shop {
	return &shop{db: db, url: url, dbs: map[*cluster.Node]*sqltx.DB{}}
}

// join makes a node that has joined.
func (s *shop) join(t *testing.T, id string, register func(*cluster.Node, *sqltx.DB)) *cluster.Node {
	t.Helper()
	nc, err := cluster.Dial(t.Context(), s.url)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	n, err := cluster.New(nc, cluster.Config{Cluster: "shop", Node: id, MaxBytes: s.maxBytes, Log: slog.New(slog.NewTextHandler(io.MultiWriter(t.Output(), &s.log), nil))})
	if err != nil {
		t.Fatal(err)
	}
	s.dbs[n] = sqltx.New(n, "main", s.db.DB, s.db.dialect())
	if register != nil {
		register(n, s.dbs[n])
	}
	if err := n.Join(t.Context()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	return n
}

func (s *shop) createTables(t *testing.T) {
	t.Helper()
	for _, db := range s.dbs {
		if err := db.CreateTables(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

// send sends a message in a transaction of its own. It returns when that was committed.
func (s *shop) send(t *testing.T, n *cluster.Node, commit bool, to cluster.Target, m cluster.Message) time.Time {
	t.Helper()
	tx, err := s.db.BeginTx(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = tx.Rollback() }()
	if err := s.dbs[n].Send(t.Context(), tx, to, m); err != nil {
		t.Fatal(err)
	}
	if commit {
		if err := tx.Commit(); err != nil {
			t.Fatal(err)
		}
	}
	return time.Now()
}

func handlePlaced(to chan<- *cluster.Msg[placed]) func(*cluster.Node, *sqltx.DB) {
	return func(n *cluster.Node, _ *sqltx.DB) {
		cluster.Handle(n, func(_ context.Context, m *cluster.Msg[placed]) error {
			to <- m
			return nil
		})
	}
}

// expectOrders fails unless the given orders arrive next, in that sequence.
func expectOrders(t *testing.T, got <-chan *cluster.Msg[placed], orders ...int) {
	t.Helper()
	for _, want := range orders {
		select {
		case m := <-got:
			if m.Body.Order != want {
				t.Fatalf("got order %d, want %d", m.Body.Order, want)
			}
		case <-time.After(30 * time.Second):
			t.Fatalf("order %d did not arrive", want)
		}
	}
}
