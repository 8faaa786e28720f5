package natscli

import (
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/embedded/admin"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/state"
)

// This test follows "Restore one state store" in docs/backups.md.
func TestNatsCommandRestoresOneStateStore(t *testing.T) {
	natstest.Scenario(t)
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	nats := newCommand(t, "")
	srv, err := embedded.Start(bounded(t), embedded.Config{Dir: t.TempDir(), Addr: natstest.Addrs(t, 1)[0], Log: slog.New(slog.DiscardHandler)})
	check(err)
	t.Cleanup(func() { _ = srv.Close() })
	nats.url = srv.ClientURL()
	node, err := cluster.New(srv.Conn(), cluster.Config{Cluster: "shop"})
	check(err)
	t.Cleanup(func() { _ = node.Close() })
	check(node.Join(bounded(t)))
	stock, err := state.Open[int](bounded(t), node, "stock")
	check(err)
	addPen := func() int {
		t.Helper()
		pens, err := stock.Update(bounded(t), "pen", func(n *int) error { *n++; return nil })
		check(err)
		return pens
	}

	addPen()
	backup := t.TempDir()
	check(admin.Backup(bounded(t), srv, backup))
	addPen() // The backup lacks this change.
	const stream = "KV_catga-state_shop_stock"
	nats.run(t, "stream", "rm", "--force", stream)
	if pens, err := stock.Get(bounded(t), "pen"); err == nil {
		t.Fatalf("the deleted store has %d pens", pens)
	}

	nats.run(t, "stream", "restore", filepath.Join(backup, stream))
	if pens := addPen(); pens != 2 {
		t.Errorf("the store has %d pens after the restore and one change, want 2", pens)
	}
}
