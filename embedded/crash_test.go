package embedded

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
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

// replicatedStream is the stream S on three servers, of which the first one restarts.
type replicatedStream struct {
	t       *testing.T
	cfgs    []Config
	servers []*Server
	log     func() string // the warnings of the first server
	js      jetstream.JetStream
	lastSeq uint64
}

func startReplicatedStream(t *testing.T, config jetstream.StreamConfig) *replicatedStream {
	t.Helper()
	r := &replicatedStream{t: t, cfgs: configs(t, 3)}
	r.log = captureLog(&r.cfgs[0])
	r.servers = startAll(t, r.cfgs)
	r.js = jetStream(t, r.servers[1].Conn())
	config.Name, config.Replicas = "S", 3
	natstest.Eventually(t, "the stream exists", func() bool {
		_, err := r.js.CreateStream(within(t, 2*time.Second), config)
		return err == nil
	})
	return r
}

// publish returns once the first server has stored the messages.
func (r *replicatedStream) publish(count int, opts ...jetstream.PublishOpt) {
	r.t.Helper()
	for range count {
		r.lastSeq++
		opts := append(slices.Clone(opts), jetstream.WithMsgID(fmt.Sprint(r.lastSeq)))
		natstest.Eventually(r.t, "a message is stored", func() bool {
			_, err := r.js.Publish(within(r.t, time.Second), "S", make([]byte, 1500), opts...)
			return err == nil
		})
	}
	natstest.Eventually(r.t, "the replica is current", func() bool { return localStream(r.servers[0], "S").State.LastSeq == r.lastSeq })
}

// restartCleanly makes the first server take a Raft snapshot.
func (r *replicatedStream) restartCleanly() {
	closeAll(r.servers[0])
	r.servers[0] = startAll(r.t, r.cfgs[:1])[0]
}

func (r *replicatedStream) restartAfterCrash() {
	crash(r.t, r.servers[0], r.cfgs[0])
	r.servers[0] = startAll(r.t, r.cfgs[:1])[0]
}

func (r *replicatedStream) wantIntact(messages uint64) {
	r.t.Helper()
	natstest.Eventually(r.t, fmt.Sprint("the replica has ", messages, " messages"), func() bool { return countLocal(r.servers[0], "S") == messages })
	if kept := filestore.Glob(r.cfgs[0].Dir, filestore.AsideDir); len(kept) > 0 {
		r.t.Errorf("a healthy copy was set aside:\n%s", r.log())
	}
}

func TestCompressedStreamIsReplayedAfterACrash(t *testing.T) {
	t.Parallel()
	r := startReplicatedStream(t, jetstream.StreamConfig{MaxBytes: 120_000, Compression: jetstream.S2Compression})
	r.publish(30)
	r.restartCleanly()
	r.publish(40)
	r.restartAfterCrash()
	r.wantIntact(70)
}

func TestExpiredMessagesStayGoneAfterTwoCrashes(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	const ttl = 15 * time.Second // It must outlast a restart.
	r := startReplicatedStream(t, jetstream.StreamConfig{MaxBytes: 120_000, AllowMsgTTL: true})
	r.publish(5)
	r.publish(10, jetstream.WithMsgTTL(ttl))
	r.publish(30)
	r.restartCleanly()
	r.publish(1)
	r.wantIntact(36)
	for range 2 {
		r.publish(1)
		r.restartAfterCrash()
	}
	r.wantIntact(38)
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
