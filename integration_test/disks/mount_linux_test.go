//go:build hosts

package disks

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

func run(t *testing.T, name string, args ...string) {
	t.Helper()
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s %v: %v: %s", name, args, err, out)
	}
}

func (m *machine) unmountWithTest() {
	m.t.Cleanup(func() {
		m.stop(os.Kill)
		run(m.t, "umount", m.dir)
	})
}

func measureDir(dir string) (size int64) {
	must(0, filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil {
			size += info.Size()
		}
		return err
	}))
	return size
}

// Each server has an ext4 file system in an image. A copy of a mounted image has only what has reached the device.
func TestPowerCutsRaiseNoAlarm(t *testing.T) {
	natstest.Scenario(t)
	t.Run("standalone", func(t *testing.T) { cutPowerUnderLoad(t, newMachines(t, 1)) })
	t.Run("clustered", func(t *testing.T) {
		if cutPowerUnderLoad(t, newMachines(t, 3)) == 0 {
			t.Error("no write was discarded")
		}
	})
}

func cutPowerUnderLoad(t *testing.T, all []*machine) (discarded int64) {
	t.Helper()
	images := t.TempDir()
	mount := func(m *machine) { run(t, "mount", "-o", "loop,commit=300", filepath.Join(images, m.name), m.dir) }
	for _, m := range all {
		run(t, "mkfs.ext4", "-q", "-b", "4096", filepath.Join(images, m.name), "256M")
		mount(m)
		m.unmountWithTest()
	}
	crashUnderLoad(t, all, func(m *machine) {
		image := filepath.Join(images, m.name)
		for copied := (time.Time{}); !must(os.Stat(image)).ModTime().Equal(copied); { // The kernel may write meanwhile.
			copied = must(os.Stat(image)).ModTime()
			run(t, "cp", "--sparse=always", image, image+".cut")
		}
		before := measureDir(m.dir)
		run(t, "umount", m.dir)
		must(0, os.Rename(image+".cut", image))
		mount(m)
		discarded += max(before-measureDir(m.dir), 0)
	})
	t.Logf("the power cuts have discarded %d bytes", discarded)
	return discarded
}

func TestServersStopOnceTheirDisksHaveSpaceAgain(t *testing.T) {
	natstest.Scenario(t)
	all := newMachines(t, 3)
	for _, m := range all {
		run(t, "mount", "-t", "tmpfs", "-o", "size=32m", "tmpfs", m.dir)
		m.unmountWithTest()
	}
	start(all...)
	l := openLedger(t, all)
	node := must(cluster.New(l.js.Conn(), cluster.Config{Cluster: "shop", Log: slog.New(slog.DiscardHandler)}))
	defer node.Close()
	b := openBook(t, node, 1000)
	retry(t, "store the first edition", b.revise)
	for _, m := range all {
		if err := os.WriteFile(filepath.Join(m.dir, "filler"), make([]byte, 32<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
			t.Fatal("the disk is not full:", err)
		}
	}
	t.Log("a transaction on full disks:", b.revise(t.Context()))
	for _, m := range all {
		retry(t, m.name, func(ctx context.Context) error {
			if strings.Contains(m.readLog(), "the server cannot write") {
				return nil
			}
			_, err := l.js.Publish(ctx, "values.large", make([]byte, 10_000))
			return errors.Join(errors.New("it has not noticed the full disk"), err)
		})
	}
	time.Sleep(8 * time.Second) // A server that did not wait for space would have stopped by now.
	for _, m := range all {
		if strings.Contains(m.readLog(), "stopped: <nil>") {
			t.Fatalf("%s has stopped while its disk is full", m.name)
		}
		must(0, os.Remove(filepath.Join(m.dir, "filler")))
	}
	for _, m := range all {
		m.awaitLog("restart the process")
		m.stop(os.Kill)
	}
	start(all...)
	reportAlarms(all)
	l.write(0)
	l.audit()
	retry(t, "store the last edition", b.revise)
}
