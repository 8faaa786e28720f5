//go:build hosts

package disks

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natstest"
)

// A standalone server stages a transaction in a file before it copies it into the stream, and the disk can fill up in either
// phase. A supervisor may then restart the process before anyone has freed enough space.
func TestFullDiskSplitsNoTransaction(t *testing.T) {
	natstest.Scenario(t)
	const pageSize = 40_000
	for _, percent := range []int64{50, 130, 230, 270} {
		t.Run(fmt.Sprintf("space for %d percent", percent), func(t *testing.T) {
			t.Parallel()
			m := newMachines(t, 1)[0]
			run(t, "mount", "-t", "tmpfs", "-o", "size=32m", "tmpfs", m.dir)
			m.unmountWithTest()
			start(m)

			quiet := slog.New(slog.DiscardHandler)
			nc := must(cluster.Dial(t.Context(), m.addr))
			defer nc.Close()
			node := must(cluster.New(nc, cluster.Config{Cluster: "shop", Log: quiet}))
			defer node.Close()
			b := openBook(t, node, pageSize)
			retry(t, "store the first edition", b.revise)

			m.leaveSpace(pageSize * pagesPerBook * percent / 100)
			for range 2 { // The second call reads what the first one has left.
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
				t.Log("on a full disk:", b.revise(ctx))
				cancel()
			}
			m.stop(os.Kill)

			m.leaveSpace(2 * pageSize)
			srv, err := embedded.Start(t.Context(), embedded.Config{Name: m.name, Dir: m.dir, MaxStore: 20 << 30, Log: quiet})
			t.Log("a start on a nearly full disk:", err)
			if err == nil {
				_ = srv.Close() // It may have failed.
			}

			m.leaveSpace(20 << 20)
			start(m)
			reportAlarms([]*machine{m})
			retry(t, "store the last edition", b.revise)
		})
	}
}

func TestStartWithoutSpaceForAllTombstones(t *testing.T) {
	natstest.Scenario(t)
	m := newMachines(t, 1)[0]
	run(t, "mount", "-t", "tmpfs", "-o", "size=32m", "tmpfs", m.dir)
	m.unmountWithTest()
	start(m)

	ctx := t.Context()
	nc := must(cluster.Dial(ctx, m.addr))
	defer nc.Close()
	js := must(jetstream.New(nc))
	stream := must(js.CreateStream(ctx, jetstream.StreamConfig{Name: "KEYS", Subjects: []string{"key.*"}, MaxMsgsPerSubject: 1}))

	must(js.Publish(ctx, "key.kept", nil))
	must(js.Publish(ctx, "key.deleted", nil))
	must(0, stream.DeleteMsg(ctx, must(js.Publish(ctx, "key.deleted", nil)).Sequence))
	for range 10_000 { // Their tombstones would take 300 KB.
		must(js.Publish(ctx, "key.busy", nil))
	}
	m.stop(os.Kill)

	m.leaveSpace(128 << 10)
	start(m)
	retry(t, "write after the start", func(ctx context.Context) error {
		_, err := js.Publish(ctx, "key.busy", nil)
		return err
	})

	got := must(stream.Info(ctx, jetstream.WithSubjectFilter(">"))).State.Subjects
	if want := map[string]uint64{"key.kept": 1, "key.busy": 1}; !maps.Equal(got, want) {
		t.Errorf("got the keys %v, want %v", got, want)
	}
}

// leaveSpace fills the machine's disk except for a number of bytes.
func (m *machine) leaveSpace(bytes int64) {
	filler := filepath.Join(m.dir, "filler")
	must(0, os.RemoveAll(filler))

	var disk syscall.Statfs_t
	must(0, syscall.Statfs(m.dir, &disk))
	must(0, os.WriteFile(filler, make([]byte, int64(disk.Bavail)*disk.Bsize-bytes), 0o600))
}
