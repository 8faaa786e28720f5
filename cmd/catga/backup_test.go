package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded/admin"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

func TestBackupProgressInALog(t *testing.T) {
	var out strings.Builder
	var began time.Time
	progress := newBackupProgress(&out, began)
	for second := range 8 {
		p := admin.BackupProgress{Step: "copying A", Bytes: uint64(second) << 20, Total: 10 << 20}
		if second > 5 {
			p.Retrying = errors.New("no quorum")
		}
		progress.show(p, began.Add(time.Duration(second)*time.Second))
	}
	if want := " 50% of " + formatBytes(10<<20) + ", copying A\nRetrying: no quorum\n"; out.String() != want {
		t.Errorf("got %q, want %q", &out, want)
	}
}

func TestRestoredClusterCanBeCheckedWithoutNodes(t *testing.T) {
	natstest.Scenario(t)
	serve := func() *shop {
		return &shop{url: begin(t, "serve", "--addr", "127.0.0.1:0", "--dir", t.TempDir()).until(t, ready)}
	}
	old, fresh, dir := serve(), serve(), filepath.Join(t.TempDir(), "monday")
	export := cluster.Raw{Name: "export", Data: []byte("{}")}
	n, err := cluster.New(natstest.Dial(t, old.url), cluster.Config{Cluster: "shop", Node: "web-1", Sends: []cluster.Message{export}})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	if err := errors.Join(n.Join(t.Context()), jobs.Start(t.Context(), n, "export-1", cluster.Any(), export)); err != nil {
		t.Fatal(err)
	}
	old.want(t, 0, `^Backup written`, "backup", dir)
	(&shop{url: "nats://" + natstest.Addrs(t, 1)[0]}).want(t, 0, `is intact: \d+ streams .* lineage`, "restore", "--check", dir)
	fresh.want(t, 0, `^Restored`, "restore", filepath.Dir(dir))
	fresh.want(t, 0, `export-1`, "jobs")
	fresh.want(t, 0, `work`, "streams")
	fresh.want(t, 1, `web-1`, "status") // It was running during the backup, and does not respond now.

	restored := &shop{url: begin(t, "serve", "--addr", "127.0.0.1:0", "--dir", t.TempDir(), "--restore-from", dir).until(t, ready)}
	restored.want(t, 0, `export-1`, "jobs")
	if err := os.RemoveAll(filepath.Join(dir, "catga_shop_WORK")); err != nil {
		t.Fatal(err)
	}
	fresh.want(t, 2, `stream catga_shop_WORK is missing`, "restore", "--check", dir)
}
