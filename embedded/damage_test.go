package embedded

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/embedded/internal/datadir"
	"github.com/catga/catga-go/embedded/internal/integrity"
	"github.com/catga/catga-go/embedded/internal/monitor"
	"github.com/catga/catga-go/embedded/internal/natsimpl/filestore"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

const storedMessages = 60

// fillStream creates a stream with several blocks, and a consumer that has a pending message.
func fillStream(t *testing.T, s *Server, name string, replicas int) {
	t.Helper()
	js := jetStream(t, s.Conn())
	var st jetstream.Stream
	natstest.Eventually(t, "the stream exists", func() bool {
		var err error
		st, err = js.CreateStream(within(t, 2*time.Second), jetstream.StreamConfig{Name: name, Replicas: replicas, MaxBytes: 120_000})
		return err == nil
	})
	for n := range storedMessages {
		natstest.Eventually(t, "the message is stored", func() bool { // An election can lose the request.
			_, err := js.Publish(within(t, 2*time.Second), name, bytes.Repeat([]byte("x"), 1500), jetstream.WithMsgID(fmt.Sprint(n)))
			return err == nil
		})
	}
	natstest.Eventually(t, "a message is delivered", func() bool {
		c, err := st.CreateConsumer(within(t, 2*time.Second), jetstream.ConsumerConfig{Durable: "c"})
		if err == nil {
			_, err = c.Next(jetstream.FetchMaxWait(time.Second))
		}
		return err == nil
	})
}

func streamFile(cfg Config, stream, file string) string {
	return filepath.Join(cfg.Dir, storeDir, "$G", "streams", stream, file)
}

func flipBit(file string) error {
	content := must(os.ReadFile(file))
	content[len(content)/3] ^= 1
	return os.WriteFile(file, content, 0o600)
}

func truncateHalf(file string) error { return os.Truncate(file, must(os.Stat(file)).Size()/2) }

// removeSeal makes a stop look like a crash.
func removeSeal(cfg Config) {
	must(0, os.RemoveAll(filepath.Join(cfg.Dir, storeDir, ".snap-staging", "catga.ledger")))
}

func findLossCode(err error) string { return regexp.MustCompile(`loss-\w+`).FindString(err.Error()) }

// captureLog returns a function that returns the warnings of a server so far.
func captureLog(cfg *Config) func() string {
	var mu sync.Mutex
	var text strings.Builder
	cfg.Log = slog.New(slog.NewTextHandler(logFunc(func(line string) {
		mu.Lock()
		defer mu.Unlock()
		text.WriteString(line)
	}), &slog.HandlerOptions{Level: slog.LevelWarn}))
	return func() string {
		mu.Lock()
		defer mu.Unlock()
		return text.String()
	}
}

// startUntilLogged returns the error of a Start that is canceled soon after it has logged a text.
func startUntilLogged(t *testing.T, cfg Config, text string) error {
	t.Helper()
	ctx, cancel := context.WithCancel(within(t, time.Minute))
	defer cancel()
	cfg.Log = slog.New(slog.NewTextHandler(logFunc(func(line string) {
		if strings.Contains(line, text) {
			time.AfterFunc(200*time.Millisecond, cancel)
		}
	}), nil))
	s, err := Start(ctx, cfg)
	if err == nil {
		closeAll(s)
	}
	return err
}

func closeAll(servers ...*Server) {
	var closing sync.WaitGroup
	for _, s := range servers {
		closing.Go(func() { must(0, s.Close()) })
	}
	closing.Wait()
}

func TestDamagedStandaloneStoreIsRefusedUntilTheLossIsAccepted(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	for _, c := range []struct {
		name, file string
		damage     func(string) error
		hasCrashed bool
		left       uint64
	}{
		{"flipped bit", "msgs/1.blk", flipBit, false, 59},
		{"flipped bit after a crash", "msgs/3.blk", flipBit, true, 59},
		{"truncated block", "msgs/3.blk", truncateHalf, false, 50},
		{"missing block", "msgs/2.blk", os.Remove, false, 40},
		{"truncated consumer", "obs/c/o.dat", truncateHalf, true, 60},
		{"wrong checksum", "meta.sum", flipBit, true, 60},
	} {
		for _, key := range []string{"", "secret"} {
			t.Run(c.name+" "+key, func(t *testing.T) {
				cfg := Config{Dir: t.TempDir(), EncryptionKey: key}
				log := captureLog(&cfg)
				s := start(t, cfg)
				fillStream(t, s, "S", 1)
				closeAll(s)
				if c.hasCrashed {
					removeSeal(cfg)
				}
				must(0, c.damage(streamFile(cfg, "S", c.file)))
				_, err := Start(t.Context(), cfg)
				wantError(t, err, ErrDamaged, "stream $G > S is damaged")
				cfg.AcceptLoss = "true"
				_, again := Start(t.Context(), cfg)
				wantError(t, again, ErrDamaged, findLossCode(err))

				cfg.AcceptLoss = findLossCode(err)
				s = start(t, cfg)
				if got := messages(t, s.Conn()); got != c.left {
					t.Errorf("%d messages are left, want %d", got, c.left)
				}
				if seq := must(jetStream(t, s.Conn()).Publish(t.Context(), "S", nil)).Sequence; seq != storedMessages+1 {
					t.Errorf("the stream continues at %d", seq)
				}
				if !strings.Contains(log(), "data_at_risk=true") || len(filestore.Glob(cfg.Dir, filestore.AsideDir+"/*/*/streams/S/*")) == 0 {
					t.Errorf("the loss was not logged, or nothing was kept:\n%s", log())
				}
				closeAll(s)
				closeAll(start(t, cfg))
				must(0, flipBit(streamFile(cfg, "S", "msgs/1.blk")))
				_, err = Start(t.Context(), cfg)
				wantError(t, err, ErrDamaged, "names another loss")
			})
		}
	}
}

func TestTruncationAfterACrashIsNoTornWrite(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	running := Config{Dir: t.TempDir()}
	fillStream(t, start(t, running), "S", 1)
	natstest.Eventually(t, "the mark is stored", func() bool {
		ledger, _ := os.ReadFile(filepath.Join(running.Dir, storeDir, ".snap-staging", "catga.ledger"))
		return bytes.Contains(ledger, fmt.Append(nil, `"last_seq":`, storedMessages))
	})
	crashed := Config{Dir: t.TempDir()}
	must(0, os.CopyFS(crashed.Dir, os.DirFS(running.Dir)))
	file := streamFile(crashed, "S", "msgs/3.blk")
	block := must(os.ReadFile(file))
	must(0, os.Truncate(file, int64(len(block)-1)))
	_, err := Start(t.Context(), crashed)
	wantError(t, err, ErrDamaged, "3.blk")
	must(0, os.WriteFile(file, append(block, block[:100]...), 0o600))
	if got := messages(t, start(t, crashed).Conn()); got != storedMessages {
		t.Errorf("%d messages", got)
	}
}

func TestCrashBetweenABlockAndItsKey(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	cfg := Config{Dir: t.TempDir(), EncryptionKey: "key"}
	s := start(t, cfg)
	fillStream(t, s, "S", 1)
	closeAll(s)
	removeSeal(cfg)
	must(0, os.Remove(streamFile(cfg, "S", "msgs/index.db")))
	must(0, os.WriteFile(streamFile(cfg, "S", "msgs/99.blk"), nil, 0o600))
	if got := countLocal(start(t, cfg), "S"); got != storedMessages {
		t.Errorf("the stream has %d messages", got)
	}
}

// stopFilledCluster returns three stopped servers with the streams S and T.
func stopFilledCluster(t *testing.T) []Config {
	t.Helper()
	cfgs := configs(t, 3)
	servers := startAll(t, cfgs)
	for _, name := range []string{"S", "T"} {
		fillStream(t, servers[0], name, 3)
		awaitComplete(t, name, servers...)
	}
	closeAll(servers...)
	return cfgs
}

func awaitComplete(t *testing.T, stream string, servers ...*Server) {
	t.Helper()
	for _, s := range servers {
		natstest.Eventually(t, "the replica is complete", func() bool { return countLocal(s, stream) == storedMessages })
	}
}

func countLocal(s *Server, stream string) uint64 {
	return localStream(s, stream).State.Msgs
}

func TestDamagedReplicaIsCopiedFromItsPeers(t *testing.T) {
	t.Parallel()
	cfgs := configs(t, 3)
	log := captureLog(&cfgs[0])
	servers := startAll(t, cfgs)
	fillStream(t, servers[1], "S", 3)
	fillStream(t, servers[1], "T", 3)
	awaitComplete(t, "S", servers...)
	closeAll(servers[0])
	removeSeal(cfgs[0])
	must(0, os.Remove(streamFile(cfgs[0], "S", "msgs/2.blk")))
	if got := countLocal(start(t, cfgs[0]), "S"); got != storedMessages {
		natstest.Violationf(t, "Start has returned with %d messages", got)
	}
	kept := filestore.Glob(cfgs[0].Dir, filestore.AsideDir+"/*/*/streams/*")
	if len(kept) != 1 || filepath.Base(kept[0]) != "S" || !strings.Contains(log(), "set a damaged copy aside") {
		t.Errorf("set aside: %v\n%s", kept, log())
	}
}

func TestDamageIsRepairedWhenAllServersStart(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	for name, damage := range map[string]func(cfgs []Config){
		"different copies on each server": func(cfgs []Config) {
			must(0, flipBit(streamFile(cfgs[0], "S", "msgs/1.blk")))
			must(0, flipBit(streamFile(cfgs[1], "T", "msgs/1.blk")))
			must(0, flipBit(filestore.Glob(storeOf(cfgs[2]), "$SYS/_js_/_meta_/snapshots/*")[0]))
		},
		"a missing block on two crashed servers": func(cfgs []Config) {
			for n, stream := range []string{"S", "T"} {
				removeSeal(cfgs[n])
				must(0, os.Remove(streamFile(cfgs[n], stream, "msgs/2.blk")))
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cfgs := stopFilledCluster(t)
			damage(cfgs)
			servers := startAll(t, cfgs)
			awaitComplete(t, "S", servers...)
			awaitComplete(t, "T", servers...)
		})
	}
}

func TestDamagedCopyStaysUnlessAnotherIsIntactAndCurrent(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	cfgs := stopFilledCluster(t)
	for n := range cfgs[:2] {
		must(0, flipBit(streamFile(cfgs[n], "S", "msgs/1.blk")))
	}
	err := startUntilLogged(t, cfgs[0], "is damaged")
	wantError(t, err, ErrDamaged, "start all other servers")

	errs := make([]error, len(cfgs))
	var starting sync.WaitGroup
	for n := range cfgs {
		starting.Go(func() { errs[n] = startUntilLogged(t, cfgs[n], "JetStream is not ready") })
	}
	starting.Wait()
	for n := range cfgs[:2] {
		wantError(t, errs[n], ErrDamaged, "stream $G > S")
		if kept := filestore.Glob(cfgs[n].Dir, filestore.AsideDir); len(kept) > 0 {
			t.Errorf("set aside: %v", kept)
		}
		cfgs[n].AcceptLoss = findLossCode(errs[n])
	}
	awaitComplete(t, "S", startAll(t, cfgs)...)
}

// See instance.Spec for what the peers of a scout would otherwise do.
func TestScoutAnnouncesJetStreamWithoutRunningIt(t *testing.T) {
	t.Parallel()
	cfg := configs(t, 3)[0]
	dir := must(datadir.Open(cfg.Dir))
	defer dir.Close()
	scout := must(integrity.NewStore(dir, must(cfg.validate()).describeServer().Named("scout"), "").LaunchScout(t.Context()))
	defer func() { must(0, scout.Stop()) }()
	sys := must(scout.ConnectSystem(t.Context()))
	defer sys.Close()
	reports := monitor.Collect[server.JSInfo](t.Context(), sys, monitor.Ping("JSZ"), nil, 1)
	if len(reports) != 1 || !reports[0].Server.JetStreamEnabled() || !reports[0].Data.Disabled || len(filestore.Glob(cfg.Dir, storeDir)) > 0 {
		t.Errorf("%+v", reports)
	}
}

func TestClientsCanAskEachServerAboutItsReplicas(t *testing.T) {
	t.Parallel()
	cfgs := configs(t, 3)
	cfgs[0].Users = []User{{Name: "a", Password: "b"}}
	s := startAll(t, cfgs)[0]
	for range 2 {
		natstest.Eventually(t, "all servers respond", func() bool {
			return len(monitor.Collect[server.AccountDetail](t.Context(), s.Conn(), wire.PingReplicasSubject, nil, 3)) == 3
		})
		must(0, s.SetUsers([]User{{Name: "c", Password: "d"}}))
	}
}

func TestClusterStartsIfAllReplicasEndBeforeTheirSnapshots(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	cfgs := stopFilledCluster(t)
	for _, cfg := range cfgs {
		removeSeal(cfg)
		must(0, os.RemoveAll(streamFile(cfg, "S", "msgs")))
	}
	js := jetStream(t, startAll(t, cfgs)[0].Conn())
	natstest.Eventually(t, "the stream continues", func() bool {
		ack, err := js.Publish(within(t, time.Second), "S", nil, jetstream.WithMsgID("next"))
		return err == nil && ack.Sequence == storedMessages+1
	})
}
