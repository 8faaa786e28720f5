package admin

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/embedded/internal/backup"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/storage/backupstatus"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func joinWithBackups(t *testing.T, server *natstest.Mem, id string, cfg BackupConfig) *cluster.Node {
	t.Helper()
	n, err := cluster.New(server.Dial(t), cluster.Config{Cluster: "shop", Node: id, Log: slog.New(slog.DiscardHandler)})
	must(t, err)
	t.Cleanup(func() { _ = n.Close() })
	must(t, BackupEvery(n, cfg))
	must(t, n.Join(t.Context()))
	return n
}

// wantFiles waits for some seconds, and compares the names in dir without their common beginning.
func wantFiles(t *testing.T, seconds time.Duration, dir, want string) {
	t.Helper()
	time.Sleep(seconds * time.Second) // The clock is fake.
	files, err := os.ReadDir(dir)
	must(t, err)
	var names []string
	for _, f := range files {
		names = append(names, strings.TrimPrefix(f.Name(), "shop-20000101T00"))
	}
	if got := strings.Join(names, " "); got != want {
		t.Errorf("the directory has %q, want %q", got, want)
	}
}

func TestPeriodicBackupsKeepTheirScheduleAndRetention(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		server := natstest.Memory(t)
		cfg := BackupConfig{Dir: t.TempDir(), Every: 10 * time.Second, Keep: 2}
		for _, name := range []string{"shop-19990101T000000Z.part", "shop-eu-19990101T000000Z"} {
			must(t, os.Mkdir(filepath.Join(cfg.Dir, name), 0o700))
		}
		const foreign = " shop-eu-19990101T000000Z"
		first := joinWithBackups(t, server, "a", cfg)
		wantFiles(t, 2, cfg.Dir, "0000Z"+foreign)
		second := joinWithBackups(t, server, "b", cfg)
		wantFiles(t, 12, cfg.Dir, "0000Z 0010Z"+foreign)
		must(t, first.Close())
		wantFiles(t, 10, cfg.Dir, "0010Z 0020Z"+foreign)
		must(t, second.Close())

		// A cluster that has lost its data rotates only its own backups.
		empty := joinWithBackups(t, natstest.Memory(t), "a", cfg)
		wantFiles(t, 32, cfg.Dir, "0010Z 0020Z 0044Z 0054Z"+foreign)
		must(t, empty.Close())

		off := joinWithBackups(t, server, "a", BackupConfig{Off: true})
		wantFiles(t, 12, cfg.Dir, "0010Z 0020Z 0044Z 0054Z"+foreign)
		if status, err := backupstatus.Read(t.Context(), off.Conn(), "shop"); err != nil || status.IsOverdue(time.Now().Add(time.Hour)) {
			t.Errorf("backups that are off become overdue: %+v, %v", status, err)
		}
	})
}

func TestRotationFollowsTheLineage(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		cfg := BackupConfig{Dir: t.TempDir(), Every: 5 * time.Minute, Keep: 1}
		wantForeign := func(n *cluster.Node, want int) {
			t.Helper()
			if status, err := backupstatus.Read(t.Context(), n.Conn(), "shop"); err != nil || status.Foreign != want {
				t.Errorf("the status is %+v, %v, want %d backups of other lineages", status, err, want)
			}
		}
		first := joinWithBackups(t, natstest.Memory(t), "a", cfg)
		wantFiles(t, 10, cfg.Dir, "0000Z")
		must(t, first.Close())

		server := natstest.Memory(t)
		stored, err := backup.Find(cfg.Dir)
		must(t, err)
		must(t, stored.Restore(t.Context(), server.Dial(t), adaptReport(nil)))
		restored := joinWithBackups(t, server, "a", cfg)
		wantFiles(t, 305, cfg.Dir, "0510Z")
		wantForeign(restored, 0)
		must(t, restored.Close())

		// The backup of an earlier release is recognized too.
		removeManifest(t, filepath.Join(cfg.Dir, "shop-20000101T000510Z"))
		empty := joinWithBackups(t, natstest.Memory(t), "a", cfg)
		wantFiles(t, 305, cfg.Dir, "0510Z 1015Z")
		wantForeign(empty, 1)
		must(t, os.RemoveAll(filepath.Join(cfg.Dir, "shop-20000101T000510Z")))
		wantFiles(t, 65, cfg.Dir, "1015Z")
		wantForeign(empty, 0)
	})
}

func TestRemovedBackupIsRecorded(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		cfg := BackupConfig{Dir: t.TempDir(), Every: time.Hour}
		node := joinWithBackups(t, natstest.Memory(t), "a", cfg)
		wantMissing := func(want bool) {
			t.Helper()
			if status, err := backupstatus.Read(t.Context(), node.Conn(), "shop"); err != nil || (status.Missing != "") != want {
				t.Errorf("the status is %+v, %v, want missing to be %v", status, err, want)
			}
		}
		wantFiles(t, 20, cfg.Dir, "0000Z")
		wantMissing(false)
		latest, away := filepath.Join(cfg.Dir, "shop-20000101T000000Z"), filepath.Join(t.TempDir(), "away")
		must(t, os.Rename(latest, away))
		wantFiles(t, 20, cfg.Dir, "")
		wantMissing(true)
		must(t, os.Rename(away, latest))
		wantFiles(t, 20, cfg.Dir, "0000Z")
		wantMissing(false)
	})
}

func TestBackupsSurviveAPurgeOfTheirStatus(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		cfg := BackupConfig{Dir: t.TempDir(), Every: 10 * time.Second}
		node := joinWithBackups(t, natstest.Memory(t), "a", cfg)
		wantFiles(t, 5, cfg.Dir, "0000Z")
		_, err := node.Conn().Request("$JS.API.STREAM.PURGE.catga_shop_LATER", nil, time.Second)
		must(t, err)
		wantFiles(t, 10, cfg.Dir, "0000Z 0010Z")
		if status, err := backupstatus.Read(t.Context(), node.Conn(), "shop"); err != nil || status.Error != "" || status.Dir == "" {
			t.Errorf("the status is %+v, %v", status, err)
		}
	})
}

func TestAnotherNodeRetriesAFailedBackup(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		server := natstest.Memory(t)
		closed := server.Dial(t)
		closed.Close()
		dir := t.TempDir()
		broken := joinWithBackups(t, server, "a", BackupConfig{Dir: dir, Every: 10 * time.Second, Conn: closed})
		wantFiles(t, 5, dir, "")
		status, err := backupstatus.Read(t.Context(), broken.Conn(), "shop")
		if !strings.Contains(status.Error, "connection closed") || !status.IsOverdue(time.Now().Add(time.Hour)) {
			t.Errorf("after a failure, the status is %+v, %v", status, err)
		}
		joinWithBackups(t, server, "b", BackupConfig{Dir: dir, Every: 10 * time.Second})
		wantFiles(t, 20, dir, "0020Z")
	})
}

func TestInvalidBackupConfig(t *testing.T) {
	for want, cfg := range map[string]BackupConfig{
		"Dir is empty":  {Dir: " "},
		"only a shell":  {Dir: "~/backups"},
		"Every is 24ns": {Dir: t.TempDir(), Every: 24},
		"Keep is -1":    {Dir: t.TempDir(), Keep: -1},
	} {
		if err := BackupEvery(nil, cfg); !errors.Is(err, embedded.ErrConfig) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
