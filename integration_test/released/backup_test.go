//go:build long

package released_test

import (
	"os/exec"
	"testing"
	"time"

	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/embedded/admin"
	"github.com/catga/catga-go/internal/natstest"
)

// A release stores everything that can wait and backs it up. Current nodes finish the work on the restored server.
func TestBackupOfAReleaseIsRestored(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	forEachRelease(t, firstAPI, func(t *testing.T, release *version) {
		backup, fence := backUpWithRelease(t, release)
		if info, err := admin.CheckBackup(bounded(t), backup); err != nil || info.HasManifest != (release.api >= sixthAPI) {
			t.Errorf("CheckBackup: %+v, %v", info, err)
		}
		addr := natstest.Addrs(t, 1)[0]
		srv, err := embedded.Start(bounded(t), embedded.Config{Dir: t.TempDir(), Addr: addr})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = srv.Close() })
		if err := admin.Restore(bounded(t), srv, backup); err != nil {
			t.Fatal(err)
		}
		var nodes []*process
		for _, id := range []string{"n1", "n2", "n3"} {
			p := start(t, must(t, current.program), spec{ID: id, API: release.api, URL: "nats://" + addr})
			nodes = append(nodes, p)
		}
		for _, p := range nodes {
			p.await(t, "joined")
		}
		open(t, nodes[0], fence)
		handled(t, stored(release.api, "n1", "n2", "n3"), nodes...)
	})
}

func backUpWithRelease(t *testing.T, release *version) (backup string, fence int) {
	t.Helper()
	command := must(t, func() (string, error) { return release.build("testdata/backup") })
	must(t, current.program) // Building it later could outlast the stored delays.
	dir, addr := t.TempDir(), natstest.Addrs(t, 1)[0]
	var nodes []*process
	for _, s := range []spec{{ID: "n1", Dir: dir, Addr: addr}, {ID: "n2", URL: "nats://" + addr}, {ID: "n3", URL: "nats://" + addr}} {
		s.Hold = true
		s.API = release.api
		p := start(t, must(t, release.program), s)
		p.await(t, "joined")
		nodes = append(nodes, p)
	}
	fence = store(t, nodes...)
	time.Sleep(2 * time.Second) // A server persists consumer acknowledgments about 100 ms after it receives them.
	for _, p := range nodes {
		p.kill()
	}
	backup = t.TempDir()
	if out, err := exec.CommandContext(bounded(t), command, dir, backup).CombinedOutput(); err != nil {
		t.Fatalf("back up: %v\n%s", err, out)
	}
	return backup, fence
}
