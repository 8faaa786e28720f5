package embedded

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
)

// These describe the data of seedStandalone.
const (
	seededMessages = 100
	seededTimers   = 200
	// Only in a stream of Catga does a backup follow the messages that become due while it is being read.
	timersStream = "catga_shop_LATER"
	seededText   = "a text that must stay confidential"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// growingConfigs returns a cluster whose first directory holds a standalone server.
func growingConfigs(t *testing.T, key string) []Config {
	t.Helper()
	cfgs := configs(t, 3)
	for i := range cfgs {
		cfgs[i].Cluster.Grow = true
		cfgs[i].EncryptionKey = key
		cfgs[i].Log = slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	}
	seedStandalone(t, cfgs[0])
	return cfgs
}

// seedStandalone stores a stream with a consumer that has acknowledged only the second message, an empty stream, and
// delayed messages that become due in the next seconds.
func seedStandalone(t *testing.T, cfg Config) {
	t.Helper()
	ctx := within(t, time.Minute)
	s := start(t, Config{Dir: cfg.Dir, EncryptionKey: cfg.EncryptionKey, SyncEvery: time.Hour})
	defer s.Close()
	js, st := stream(t, s.Conn(), jetstream.FileStorage)
	must(js.CreateStream(ctx, jetstream.StreamConfig{Name: "EMPTY", FirstSeq: 1 << 50, MaxBytes: 1 << 20}))
	must(js.CreateStream(ctx, jetstream.StreamConfig{
		Name: timersStream, Subjects: []string{"t.>"}, AllowMsgSchedules: true, AllowDirect: true,
	}))
	for range seededMessages {
		must(js.Publish(ctx, "s.x", []byte(seededText)))
	}
	consumer := must(st.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "C"}))
	must(consumer.Next())
	if err := must(consumer.Next()).DoubleAck(ctx); err != nil {
		t.Fatal(err)
	}
	for i := range seededTimers {
		due := time.Now().Add(time.Duration(i) * 20 * time.Millisecond)
		target := jetstream.WithScheduleTarget(fmt.Sprint("t.due.", i))
		must(js.Publish(ctx, fmt.Sprint("t.waiting.", i), nil, jetstream.WithScheduleAt(due), target))
	}
}

// checkGrown is checkNothingLost, and also checks that no timer has fired twice.
func checkGrown(t *testing.T, nc *nats.Conn, messages uint64) {
	t.Helper()
	if firings := checkNothingLost(t, nc, messages); firings != seededTimers {
		natstest.Violationf(t, "%d timers have fired %d times", seededTimers, firings)
	}
}

// checkNothingLost checks that a cluster has the data of seedStandalone, with that many messages.
func checkNothingLost(t *testing.T, nc *nats.Conn, messages uint64) (firings uint64) {
	t.Helper()
	js := jetStream(t, nc)
	read := func(name string) (info *jetstream.StreamInfo) {
		natstest.Eventually(t, name+" has a leader", func() bool {
			s, err := js.Stream(within(t, time.Second), name)
			if err == nil {
				info, err = s.Info(within(t, time.Second), jetstream.WithSubjectFilter("t.due.*"))
			}
			return err == nil && info.Cluster.Leader != ""
		})
		return info
	}
	if s := read("S"); s.State.Msgs != messages || s.Config.Replicas != 3 {
		natstest.Violationf(t, "%d of %d messages, %d replicas", s.State.Msgs, messages, s.Config.Replicas)
	}
	if last := read("EMPTY").State.LastSeq; last != 1<<50-1 {
		natstest.Violationf(t, "the empty stream continues after sequence %d", last)
	}
	var timers jetstream.StreamState
	defer func() {
		if t.Failed() {
			t.Logf("%d of %d timers are due, in %d messages", len(timers.Subjects), seededTimers, timers.Msgs)
		}
	}()
	natstest.Eventually(t, "all timers are due", func() bool {
		timers = read(timersStream).State
		return len(timers.Subjects) == seededTimers
	})

	var consumer *jetstream.ConsumerInfo
	var lookupErr error
	defer func() {
		if t.Failed() {
			t.Logf("the consumer is %+v, and its last lookup has returned %v", consumer, lookupErr)
		}
	}()
	natstest.Eventually(t, "the consumer has its position", func() bool {
		var c jetstream.Consumer
		if c, lookupErr = js.Consumer(within(t, time.Second), "S", "C"); lookupErr != nil {
			return false
		}
		consumer = c.CachedInfo()
		return consumer.NumAckPending == 1 && consumer.NumPending == messages-2
	})
	return timers.Msgs
}

// logFunc receives the lines of a log.
type logFunc func(line string)

func (f logFunc) Write(line []byte) (int, error) {
	f(string(line))
	return len(line), nil
}

func TestGrowWithEncryptionUsersAndTLS(t *testing.T) {
	t.Parallel()
	cfgs := growingConfigs(t, "old key")
	trusted := newAuthority(t)
	addrs := natstest.Addrs(t, 3)
	for i := range cfgs {
		cfgs[i].Name = fmt.Sprint("m", i)
		cfgs[i].Addr = addrs[i]
		cfgs[i].EncryptionKey = fmt.Sprint("key ", i)
		cfgs[i].Users = []User{{Name: "ann", Password: "secret"}}
		cfgs[i].TLS = trusted.both(t)
		cfgs[i].Cluster.TLS = trusted.both(t)
	}
	cfgs[0].OldEncryptionKey = "old key"
	cfgs[0].Log = slog.New(slog.NewTextHandler(logFunc(func(line string) {
		if !strings.Contains(line, "loading the data") {
			return
		}
		for _, addr := range addrs {
			if conn, err := net.Dial("tcp", addr); err == nil {
				t.Errorf("%s accepts clients during the copy", addr)
				_ = conn.Close()
			}
		}
	}), &slog.HandlerOptions{Level: slog.LevelDebug}))
	servers := startAll(t, cfgs)
	for _, s := range servers {
		if local := localStream(s, "S"); local.State.Msgs != seededMessages {
			natstest.Violationf(t, "%s has started with %d messages", s.Name(), local.State.Msgs)
		}
	}
	_ = servers[0].Close()
	checkGrown(t, natstest.Dial(t, servers[1].ClientURL(), nats.UserInfo("ann", "secret"), nats.Secure(trusted.both(t))), seededMessages)
	if _, err := os.Stat(filepath.Join(cfgs[0].Dir, stagingDir)); err == nil || onDisk(t, cfgs[0].Dir, seededText) {
		t.Error("the staging directory or plaintext is left behind")
	}
}

// startAllInVain starts servers, cancels the rest after some have failed, and returns all errors.
func startAllInVain(t *testing.T, cfgs []Config, failures int) (all error) {
	t.Helper()
	ctx, cancel := context.WithCancel(within(t, time.Minute))
	defer cancel()
	results := make(chan error)
	var starting sync.WaitGroup
	defer starting.Wait()
	for _, cfg := range cfgs {
		starting.Go(func() {
			s, err := Start(ctx, cfg)
			if err == nil {
				t.Errorf("the server in %s has started", cfg.Dir)
				_ = s.Close()
			}
			results <- err
		})
	}
	for i := range cfgs {
		if i == failures {
			cancel()
		}
		all = errors.Join(all, <-results)
	}
	return all
}

func wantError(t *testing.T, err, sentinel error, text string) {
	t.Helper()
	if !errors.Is(err, sentinel) || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, want %q", err, text)
	}
}

func TestGrowAfterMistakes(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	cfgs := growingConfigs(t, "")
	growOn := func(servers int) []Config {
		for i := range cfgs {
			cfgs[i].Cluster.Grow = i < servers
		}
		return cfgs
	}
	wantError(t, startAllInVain(t, growOn(0), 1), ErrDirMode, "set Cluster.Grow (CATGA_GROW=true) on all servers")
	mistyped := growOn(1)[0]
	mistyped.Name = "mistyped"
	_, err := Start(within(t, 3*time.Second), mistyped)
	wantError(t, err, ErrNotReady, "")
	wantError(t, startAllInVain(t, growOn(1), 1), ErrDirMode, "is growing into this cluster")

	cfgs[2].Dir = t.TempDir()
	seedStandalone(t, cfgs[2])
	wantError(t, startAllInVain(t, growOn(3), 2), ErrDirMode, "each have the data of a standalone server")
	if n := messages(t, start(t, Config{Dir: cfgs[2].Dir}).Conn()); n != seededMessages {
		natstest.Violationf(t, "the second directory has %d messages left", n)
	}

	cfgs[2].Dir = t.TempDir()
	servers := startAll(t, cfgs)
	checkGrown(t, servers[2].Conn(), seededMessages)
	if size := must(servers[0].inst.NATS.Jsz(nil)).Meta.Size; size != 3 {
		t.Errorf("the cluster has %d voting members", size)
	}
}

func TestGrowCanBeAbandoned(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	cfgs := growingConfigs(t, "")
	cfgs[1].MaxStore = 1 << 19
	wantError(t, startAllInVain(t, cfgs, 1), ErrFailed, "insufficient storage")
	alone := start(t, Config{Dir: cfgs[0].Dir})
	must(jetStream(t, alone.Conn()).Publish(t.Context(), "s.x", nil))
	_ = alone.Close()
	cfgs[1].MaxStore = 0
	checkGrown(t, startAll(t, cfgs)[1].Conn(), seededMessages+1)
}

func TestGrowWithoutDataStartsAnEmptyCluster(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	cfgs := configs(t, 3)
	for i := range cfgs {
		cfgs[i].Cluster.Grow = true
	}
	replicated(t, startAll(t, cfgs)[0].Conn())
}
