package embedded

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
)

// Only the preferred first leader of a stream can win with an empty log. nats-server picks it at random, so these tests
// have many streams.
const manyStreams = 12

// tinyStore is a MaxStore that keeps those streams off a server.
const tinyStore = 16 << 20

// fillStreams creates streams with one message each, and waits until the given servers have them.
func fillStreams(t *testing.T, servers ...*Server) {
	t.Helper()
	js, ctx := jetStream(t, servers[0].Conn()), within(t, time.Minute)
	var filling sync.WaitGroup
	for n := range manyStreams {
		filling.Go(func() {
			name := fmt.Sprint("S", n)
			for isStored := false; !isStored && ctx.Err() == nil; time.Sleep(100 * time.Millisecond) { // This paces the retries.
				attempt, cancel := context.WithTimeout(ctx, 2*time.Second)
				_, err := js.CreateStream(attempt, jetstream.StreamConfig{Name: name, Replicas: 3, MaxBytes: 2 * tinyStore})
				if err == nil {
					_, err = js.Publish(attempt, name, nil, jetstream.WithMsgID("only"))
				}
				cancel()
				isStored = err == nil
			}
		})
	}
	filling.Wait()
	for _, s := range servers {
		natstest.Eventually(t, "the server has all messages", func() bool { return countMessages(s) == manyStreams })
	}
}

func countMessages(s *Server) uint64 { return must(s.inst.NATS.Jsz(nil)).Messages }

func wantAllMessages(t *testing.T, servers ...*Server) {
	t.Helper()
	for _, s := range servers {
		for ctx := within(t, 20*time.Second); countMessages(s) < manyStreams && ctx.Err() == nil; {
			time.Sleep(10 * time.Millisecond) // A follower applies its log only after the leader has announced the commit.
		}
		if n := countMessages(s); n != manyStreams {
			natstest.Violationf(t, "server %s has %d of %d messages", s.Name(), n, manyStreams)
		}
	}
}

// replaceableConfigs returns servers that keep their names without their directories.
func replaceableConfigs(t *testing.T, n int) []Config {
	t.Helper()
	cfgs := configs(t, n)
	for i := range cfgs {
		cfgs[i].Name, cfgs[i].SyncEvery = fmt.Sprint("s", i), time.Minute
	}
	return cfgs
}

func destroy(servers ...*Server) {
	closeAll(servers...)
	for _, s := range servers {
		must(0, os.RemoveAll(s.inst.Dir.Path))
	}
}

// onDebug calls do whenever a server logs a text about a stream's Raft group. The server waits for it.
func onDebug(cfg *Config, text string, do func()) {
	cfg.Log = slog.New(slog.NewTextHandler(logFunc(func(line string) {
		if strings.Contains(line, text) && strings.Contains(line, "S-R3F") {
			do()
		}
	}), &slog.HandlerOptions{Level: slog.LevelDebug}))
}

// leadMetadata makes a server the leader of the cluster. Until the next election, new streams stay in its log.
func leadMetadata(t *testing.T, s *Server) {
	t.Helper()
	sys := must(s.System(t.Context()))
	defer sys.Close()
	natstest.Eventually(t, "the server leads the cluster", func() bool {
		_, _ = sys.Request(server.JSApiLeaderStepDown, fmt.Appendf(nil, `{"placement":{"preferred":%q}}`, s.Name()), time.Second)
		return s.inst.NATS.JetStreamIsLeader()
	})
}

// startWithoutSurvivor starts servers that lack the data, and cancels that after they have had time for elections.
func startWithoutSurvivor(t *testing.T, survivor string, cfgs []Config, onReplicas func()) {
	t.Helper()
	var starting sync.WaitGroup
	defer starting.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var replicas atomic.Int64
	for _, cfg := range cfgs {
		onDebug(&cfg, "creating raft group", func() { replicas.Add(1) })
		starting.Go(func() {
			s, err := Start(ctx, cfg)
			if err == nil {
				wantAllMessages(t, s)
				closeAll(s)
			} else if cfg.RestoreFrom == "" && !strings.Contains(err.Error(), "may be on "+survivor) {
				t.Errorf("the error does not name the survivor: %v", err)
			}
		})
	}
	natstest.Eventually(t, "the replicas exist", func() bool { return int(replicas.Load()) >= manyStreams*len(cfgs) })
	onReplicas()
	time.Sleep(3 * time.Second) // A preferred leader campaigns after 50 ms.
}

// wantNoLeaders fails the test if a stream elects a leader before stop is called.
func wantNoLeaders(t *testing.T, s *Server) (stop func()) {
	t.Helper()
	elections := must(s.Conn().SubscribeSync(server.JSAdvisoryStreamLeaderElectedPre + ".*"))
	return func() {
		if n, _, _ := elections.Pending(); n > 0 {
			natstest.Violationf(t, "replicas without data have won %d elections", n)
		}
	}
}

// In these clusters of six, s0, s1 and s5 confirm the leader of the metadata, and the streams are on s2, s3 and s4.
func TestEmptyServersWaitForTheSurvivor(t *testing.T) {
	for _, name := range []string{"two are empty", "two are empty and may restore", "one has missed the creation"} {
		t.Run(name, func(t *testing.T) {
			cfgs := replaceableConfigs(t, 6)
			for _, n := range []int{0, 1, 5} {
				cfgs[n].MaxStore = tinyStore
			}
			stalled, resume := context.WithCancel(t.Context())
			end := 5
			if name == "one has missed the creation" {
				onDebug(&cfgs[4], "creating raft group", func() { <-stalled.Done() })
				end = 4
			}
			servers := startAll(t, cfgs)
			leadMetadata(t, servers[0])
			fillStreams(t, servers[2:end]...)
			destroy(servers[3:end]...)
			closeAll(servers[2])
			if name == "two are empty and may restore" {
				cfgs[3].RestoreFrom, cfgs[4].RestoreFrom = t.TempDir(), t.TempDir()
			}

			stop := wantNoLeaders(t, servers[0])
			startWithoutSurvivor(t, "s2", cfgs[3:end], resume)
			stop()
			wantAllMessages(t, startAll(t, cfgs[2:end])...)
		})
	}
}
