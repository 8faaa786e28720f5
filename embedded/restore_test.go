package embedded

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/embedded/internal/backup"
	"github.com/catga/catga-go/embedded/internal/natsimpl/filestore"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

const shop = wire.Cluster("shop")

// seedWithLineage starts a standalone server with the data of seedStandalone, and with the buckets of a cluster.
func seedWithLineage(t *testing.T) *Server {
	t.Helper()
	cfg := Config{Dir: t.TempDir(), SyncEvery: time.Hour}
	seedStandalone(t, cfg)
	s := start(t, cfg)
	for _, bucket := range []wire.Stream{wire.Members, wire.Locks} {
		must(jetStream(t, s.Conn()).CreateStream(t.Context(), jetstream.StreamConfig{Name: shop.Stream(bucket)}))
	}
	return s
}

// backUp writes a backup into a subdirectory, and returns its path.
func backUp(t *testing.T, nc *nats.Conn, dir, name string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	must(0, backup.Write(within(t, time.Minute), nc, path, nil))
	return path
}

func readLineage(t *testing.T, nc *nats.Conn) backup.Lineage {
	t.Helper()
	return must(backup.Open(backUp(t, nc, t.TempDir(), "backup"))).Lineage()
}

func TestRestoreFromOnAStandaloneServer(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	old, backups := seedWithLineage(t), t.TempDir()
	backUp(t, old.Conn(), backups, "monday")
	must(jetStream(t, old.Conn()).Publish(t.Context(), "s.x", nil))
	newest := backUp(t, old.Conn(), backups, "a tuesday")
	must(0, os.MkdirAll(filepath.Join(backups, "shop-29990101T000000Z.part"), 0o700))

	var log lineLog
	began := uint64(time.Now().UnixMicro())
	cfg := Config{Dir: t.TempDir(), RestoreFrom: backups, EncryptionKey: "key", Log: log.newLogger()}
	s := start(t, cfg)
	if n := messages(t, s.Conn()); n != seededMessages+1 {
		natstest.Violationf(t, "%d messages were restored", n)
	}
	if lines := log.find("level=WARN"); len(lines) != 1 || !strings.Contains(lines[0], newest) || !strings.Contains(lines[0], "age=") {
		t.Errorf("the warnings are %q", lines)
	}
	js := jetStream(t, s.Conn())
	if first := must(js.Stream(t.Context(), shop.Stream(wire.Locks))).CachedInfo().State.FirstSeq; first < began {
		natstest.Violationf(t, "fencing tokens continue at %d", first)
	}
	if !s.inst.NATS.JetStreamConfig().SyncAlways || onDisk(t, cfg.Dir, seededText) {
		t.Error("the server does not sync every write, or has left plaintext behind")
	}

	// A server with data does not even read the path.
	must(js.Publish(t.Context(), "s.x", nil))
	must(0, s.Close())
	cfg.RestoreFrom = filepath.Join(backups, "missing")
	s = start(t, cfg)
	if n := messages(t, s.Conn()); n != seededMessages+2 {
		natstest.Violationf(t, "%d messages after a restart", n)
	}
	if got, want := readLineage(t, s.Conn()), readLineage(t, old.Conn()); got != want || want == "" {
		t.Errorf("the lineage %q has become %q", want, got)
	}
}

func TestRestoreFromRefusesToGuess(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	old, backups := seedWithLineage(t), t.TempDir()
	good := backUp(t, old.Conn(), backups, "good")
	cfg := Config{Dir: t.TempDir()}
	wantRefusal := func(path string, sentinel error, text string) {
		t.Helper()
		cfg.RestoreFrom = path
		timeout := time.Minute
		if errors.Is(sentinel, ErrNotReady) {
			timeout = time.Second
		}
		_, err := Start(within(t, timeout), cfg)
		wantError(t, err, sentinel, text)
		if filestore.HasStreams(storeOf(cfg)) {
			t.Fatal("something was written")
		}
	}
	wantRefusal(filepath.Join(backups, "typo"), ErrRestore, "correct the path")
	wantRefusal(filepath.Dir(backups), ErrRestore, "but no backup")

	damaged := backUp(t, old.Conn(), backups, "damaged")
	must(0, os.Truncate(filepath.Join(damaged, "S", "stream.tar.s2"), 100))
	wantRefusal(backups, ErrRestore, "stream S: stream.tar.s2 has a wrong checksum: to restore an older backup, move this one away")
	must(0, os.RemoveAll(damaged))

	other := backUp(t, seedWithLineage(t).Conn(), backups, "other")
	wantRefusal(backups, ErrRestore, good)
	wantRefusal(backups, ErrRestore, other)

	aside := filepath.Join(cfg.Dir, filestore.AsideDir)
	must(0, os.MkdirAll(filepath.Join(aside, "incident"), 0o700))
	wantRefusal(good, ErrNotReady, aside)
	must(0, os.RemoveAll(aside))

	var log lineLog
	cfg.RestoreFrom, cfg.Log = t.TempDir(), log.newLogger()
	must(0, start(t, cfg).Close())
	if len(log.find("starts empty")) != 1 {
		t.Errorf("an empty directory gives the log %q", log.find(""))
	}
	cfg.RestoreFrom = good
	if n := messages(t, start(t, cfg).Conn()); n != seededMessages {
		natstest.Violationf(t, "%d messages were restored", n)
	}
}

// restoringConfigs returns a cluster whose servers each have an empty directory for backups.
func restoringConfigs(t *testing.T, servers int, log *lineLog) []Config {
	t.Helper()
	cfgs := configs(t, servers)
	for i := range cfgs {
		cfgs[i].Name = fmt.Sprint("m", i+1)
		cfgs[i].RestoreFrom = t.TempDir()
		cfgs[i].Log = log.newLogger()
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(log.find(""))
		}
	})
	return cfgs
}

func TestRestoreFromOnThreeServers(t *testing.T) {
	t.Parallel()
	var log lineLog
	cfgs := restoringConfigs(t, 3, &log)
	old := seedWithLineage(t)
	backUp(t, old.Conn(), cfgs[0].RestoreFrom, "older")
	must(jetStream(t, old.Conn()).Publish(t.Context(), "s.x", nil))
	backUp(t, old.Conn(), cfgs[2].RestoreFrom, "newer")
	servers := startAll(t, cfgs)
	for _, s := range servers {
		if local := localStream(s, "S"); local.State.Msgs != seededMessages+1 {
			natstest.Violationf(t, "%s has started with %d messages", s.Name(), local.State.Msgs)
		}
	}
	checkGrown(t, servers[1].Conn(), seededMessages+1)
	if got, want := readLineage(t, servers[1].Conn()), readLineage(t, old.Conn()); got != want {
		t.Errorf("the lineage %q has become %q", want, got)
	}
	if n := len(log.find("a backup was restored")); n != 3 {
		t.Errorf("%d servers report the restore", n)
	}
}

// Two of three disks are lost, and the survivor is down at first. Later all disks are lost, and one of them is found again.
func TestRestoreFromNeverRollsBack(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	var log lineLog
	cfgs := restoringConfigs(t, 3, &log)
	backups := cfgs[1].RestoreFrom
	backUp(t, seedWithLineage(t).Conn(), backups, "backup")
	servers := startAll(t, cfgs)
	identity := servers[0].inst.Gate.Identity().ClusterID
	must(0, put(within(t, time.Minute), jetStream(t, servers[0].Conn()), "after the backup"))
	natstest.Eventually(t, "the first server has the message and the names", func() bool {
		local := localStream(servers[0], "S")
		return local.State.Msgs == seededMessages+1 && len(servers[0].inst.Dir.ReadPeers()) == 2
	})
	closeAll(servers...)

	cfgs[1].Dir, cfgs[2].Dir = t.TempDir(), t.TempDir()
	for _, alone := range []struct {
		cfgs []Config
		want string
	}{{cfgs[1:], "2 of 3 servers are up"}, {cfgs[:1], "if the disks of m2 and m3 are gone, start a server with the same Name"}} {
		var starting sync.WaitGroup
		for _, cfg := range alone.cfgs {
			starting.Go(func() {
				if _, err := Start(within(t, 4*time.Second), cfg); !errors.Is(err, ErrNotReady) {
					t.Errorf("%s: %v", cfg.Name, err)
				} else {
					cfg.Log.Info(err.Error())
				}
			})
		}
		starting.Wait()
		if len(log.find(alone.want)) == 0 {
			t.Errorf("no server says %q", alone.want)
		}
	}
	cfgs[1].RestoreFrom = filepath.Join(backups, "missing")
	servers = startAll(t, cfgs)
	checkGrown(t, servers[2].Conn(), seededMessages+1)
	closeAll(servers...)

	// Only the streams are gone, so the servers still know the former identity.
	cfgs[1].RestoreFrom = backups
	for _, cfg := range cfgs {
		for _, stream := range filestore.ListStreamDirs(storeOf(cfg)) {
			must(0, os.RemoveAll(stream))
		}
		must(0, os.RemoveAll(filepath.Join(cfg.Dir, storeDir, server.DEFAULT_SYSTEM_ACCOUNT)))
	}
	servers = startAll(t, cfgs)
	checkGrown(t, servers[0].Conn(), seededMessages)
	for _, s := range servers {
		if id := s.inst.Gate.Identity().ClusterID; id == identity || id == "" || id != servers[0].inst.Gate.Identity().ClusterID {
			t.Errorf("%s has the identity %q, which was %q before the restore", s.Name(), id, identity)
		}
	}
}

// A warning precedes the next survey of the servers, so that survey begins with a canceled context.
func TestCanceledRestoreCountsTheServersThatAreUp(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(within(t, time.Minute))
	defer cancel()

	cfg := configs(t, 3)[0]
	cfg.RestoreFrom = t.TempDir()
	cfg.Log = slog.New(slog.NewTextHandler(logFunc(func(line string) {
		if strings.Contains(line, "servers are up") {
			cancel()
		}
	}), nil))

	_, err := Start(ctx, cfg)
	if !errors.Is(err, ErrNotReady) || !strings.Contains(err.Error(), "1 of 3 servers are up") {
		t.Errorf("got %v, want an error that counts this server", err)
	}
}

func TestRestoreFromAfterMistakes(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	var log lineLog
	cfgs := restoringConfigs(t, 3, &log)
	closeAll(startAll(t, cfgs)...)
	if n := len(log.find("starts empty")); n != 3 {
		t.Errorf("%d servers warn that they start empty", n)
	}

	old := seedWithLineage(t)
	backUp(t, old.Conn(), cfgs[0].RestoreFrom, "good")
	damaged := backUp(t, old.Conn(), cfgs[1].RestoreFrom, "damaged")
	must(0, os.Truncate(filepath.Join(damaged, "S", "stream.tar.s2"), 100))
	if err := startAllInVain(t, cfgs, 3); strings.Count(err.Error(), "wrong checksum") != 3 {
		t.Errorf("not all servers name the damage: %v", err)
	}
	must(0, os.RemoveAll(damaged))
	checkGrown(t, startAll(t, cfgs)[1].Conn(), seededMessages)
}

func TestRestoreFromOnFiveServers(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	var log lineLog
	cfgs := restoringConfigs(t, 5, &log)
	backUp(t, seedWithLineage(t).Conn(), cfgs[3].RestoreFrom, "backup")
	checkGrown(t, startAll(t, cfgs)[0].Conn(), seededMessages)
}
