package embedded

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded/internal/natsimpl/filestore"
	"github.com/catga/catga-go/internal/natstest"
)

// crash stops a server, and leaves its directory as it was while the server ran.
func crash(t *testing.T, s *Server, cfg Config) {
	t.Helper()
	var copied string
	natstest.Eventually(t, "no file vanishes during the copy", func() bool {
		copied = filepath.Join(t.TempDir(), "copy")
		return os.CopyFS(copied, os.DirFS(cfg.Dir)) == nil
	})
	closeAll(s)
	must(0, os.RemoveAll(cfg.Dir))
	must(0, os.Rename(copied, cfg.Dir))
}

func TestCompressedStreamIsReplayedAfterACrash(t *testing.T) {
	t.Parallel()
	cfgs := configs(t, 3)
	log := captureLog(&cfgs[0])
	servers := startAll(t, cfgs)
	js := jetStream(t, servers[1].Conn())
	config := jetstream.StreamConfig{Name: "S", Replicas: 3, MaxBytes: 120_000, Compression: jetstream.S2Compression}
	natstest.Eventually(t, "the stream exists", func() bool {
		_, err := js.CreateStream(within(t, 2*time.Second), config)
		return err == nil
	})
	var stored uint64
	fillBlocks := func() {
		for range storedMessages / 2 {
			stored++
			natstest.Eventually(t, "a message is stored", func() bool {
				_, err := js.Publish(within(t, time.Second), "S", make([]byte, 1500), jetstream.WithMsgID(fmt.Sprint(stored)))
				return err == nil
			})
		}
		natstest.Eventually(t, "the replica is current", func() bool { return countLocal(servers[0], "S") == stored })
	}
	fillBlocks()
	closeAll(servers[0]) // It takes the Raft snapshot from which the replay begins.
	servers[0] = startAll(t, cfgs[:1])[0]
	fillBlocks()
	crash(t, servers[0], cfgs[0])
	awaitComplete(t, "S", startAll(t, cfgs[:1])...)
	if kept := filestore.Glob(cfgs[0].Dir, filestore.AsideDir); len(kept) > 0 {
		t.Errorf("a healthy copy was set aside:\n%s", log())
	}
}

func TestStartAfterACrashLogsOneWarning(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	for _, cfgs := range [][]Config{{{Dir: t.TempDir()}}, configs(t, 3)} {
		servers := startAll(t, cfgs)
		use := func() {
			node := must(cluster.New(servers[len(cfgs)-1].Conn(), cluster.Config{Cluster: "shop", Log: slog.New(slog.DiscardHandler)}))
			must(0, node.Join(within(t, time.Minute)))
			must(0, node.Leave(within(t, time.Minute)))
		}
		use()
		closeAll(servers[0]) // A clean stop writes the caches that the crash outdates.
		servers[0] = startAll(t, cfgs[:1])[0]
		use()
		crash(t, servers[0], cfgs[0])
		log := captureLog(&cfgs[0])
		startAll(t, cfgs[:1])
		if text := log(); !strings.Contains(text, "did not stop cleanly") || strings.Contains(text, "nats-server: ") {
			t.Errorf("%d servers:\n%s", len(cfgs), text)
		}
	}
}
