package admin

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natstest"
)

// The nats command expects these names.
const infoFile, dataFile = "backup.json", "stream.tar.s2"

const manifestFile = "manifest.json"

// A single server moves into a cluster, while its stream is used.
func TestBackupRestoreReplicate(t *testing.T) {
	t.Parallel()
	const total, acked = 300, 7
	single := start(t, embedded.Config{Dir: t.TempDir()})
	js := jetStream(t, single.Conn())
	s, err := js.CreateStream(t.Context(), jetstream.StreamConfig{
		Name: "S", Subjects: []string{"s.>"}, Metadata: map[string]string{"a": "b"}, Description: "kept",
	})
	if err != nil {
		t.Fatal(err)
	}
	c, err := s.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "C", AckPolicy: jetstream.AckExplicitPolicy})
	if err != nil {
		t.Fatal(err)
	}
	for i := range total {
		if _, err := js.Publish(t.Context(), fmt.Sprintf("s.%d", i), make([]byte, 4<<10)); err != nil { // several chunks
			t.Fatal(err)
		}
	}
	for range acked {
		m, err := c.Next()
		if err != nil {
			t.Fatal(err)
		}
		if err := m.DoubleAck(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "EMPTY", Subjects: []string{"empty"}}); err != nil {
		t.Fatal(err)
	}
	if _, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "catga-locks_shop"}); err != nil {
		t.Fatal(err)
	}
	if _, err := js.Publish(t.Context(), "$KV.catga-locks_shop.leader.0", []byte("{}")); err != nil {
		t.Fatal(err)
	}
	began := uint64(time.Now().UnixMicro())
	dir := filepath.Join(t.TempDir(), "backup")
	if err := Backup(within(t, 20*time.Second), single, dir); err != nil {
		t.Fatal(err)
	}
	if err := Backup(t.Context(), single, dir); !errors.Is(err, ErrBackup) {
		t.Errorf("overwrote a backup: %v", err)
	}
	if err := Restore(within(t, 20*time.Second), single, dir); !errors.Is(err, ErrBackup) || !strings.Contains(err.Error(), "empty servers") {
		t.Errorf("overwrote a stream: %v", err)
	}

	_, servers := startCluster(t)
	ctx := within(t, time.Minute)
	if err := Restore(ctx, servers[1], dir); err != nil {
		t.Fatal(err)
	}
	js = connect(t, servers...)
	stop, written := make(chan struct{}), make(chan int)
	go func() {
		for i := 0; ; i++ {
			select {
			case <-stop:
				written <- i
				return
			default:
				put(t, js, fmt.Sprint("new", i))
			}
		}
	}()
	err = Replicate(ctx, servers[1], 3)
	close(stop)
	n := uint64(total + <-written)
	if err != nil {
		t.Fatal(err)
	}
	if s, err = js.Stream(ctx, "S"); err != nil {
		t.Fatal(err)
	}
	info := s.CachedInfo()
	if info.State.Msgs != n || info.Config.Metadata["a"] != "b" || info.Config.Description != "kept" || len(info.Cluster.Replicas) != 2 {
		t.Errorf("restored %+v, want %d messages", info, n)
	}
	if c, err = s.Consumer(ctx, "C"); err != nil {
		t.Fatal(err)
	}
	if len(c.CachedInfo().Cluster.Replicas) != 2 {
		t.Errorf("the consumer is on %+v", c.CachedInfo().Cluster)
	}
	if m, err := c.Next(); err != nil || m.Subject() != fmt.Sprintf("s.%d", acked) {
		t.Errorf("the consumer continues with %v, %v", m, err)
	}
	if _, err := js.Stream(ctx, "EMPTY"); err != nil {
		t.Error(err)
	}
	locks, err := js.Stream(ctx, "KV_catga-locks_shop")
	if err != nil {
		t.Fatal(err)
	}
	if state := locks.CachedInfo().State; state.Msgs != 0 || state.FirstSeq < began {
		t.Errorf("the locks or the fencing tokens of earlier leaders are back: %+v", state)
	}
	// The backup of a cluster can be restored on a single server.
	dir = filepath.Join(t.TempDir(), "of the cluster")
	if err := Backup(ctx, servers[2], dir); err != nil {
		t.Fatal(err)
	}
	other := start(t, embedded.Config{Dir: t.TempDir()})
	if err := Restore(ctx, other, dir); err != nil {
		t.Fatal(err)
	}
	if s, err := jetStream(t, other.Conn()).Stream(ctx, "S"); err != nil || s.CachedInfo().State.Msgs != n {
		t.Errorf("restored %+v, %v", s, err)
	}
	if err := Replicate(within(t, 10*time.Second), servers[0], 5); !errors.Is(err, ErrIncomplete) {
		t.Errorf("five replicas on three servers: %v", err)
	}
	if err := Replicate(ctx, servers[0], 0); !errors.Is(err, embedded.ErrConfig) {
		t.Errorf("no replicas: %v", err)
	}
}

func TestRestoreRefusesADamagedBackup(t *testing.T) {
	natstest.Scenario(t)
	s := start(t, embedded.Config{Dir: t.TempDir()})
	js := jetStream(t, s.Conn())
	if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s.>"}}); err != nil {
		t.Fatal(err)
	}
	put(t, js, "1")
	_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "A"}) // It stays intact, and would be restored first.
	must(t, err)
	fresh := start(t, embedded.Config{Dir: t.TempDir()})
	for name, damage := range map[string]func(dir string) error{
		"empty":            func(dir string) error { return os.RemoveAll(filepath.Join(dir, "S")) },
		"incomplete":       func(dir string) error { return os.Rename(filepath.Join(dir, "S"), filepath.Join(dir, "S.part")) },
		"no info":          func(dir string) error { return os.Remove(filepath.Join(dir, "S", infoFile)) },
		"damaged info":     func(dir string) error { return os.WriteFile(filepath.Join(dir, "S", infoFile), []byte("{"), 0o600) },
		"damaged data":     func(dir string) error { return os.WriteFile(filepath.Join(dir, "S", dataFile), []byte("x"), 0o600) },
		"data is short":    func(dir string) error { return os.Truncate(filepath.Join(dir, "S", dataFile), 100) },
		"no manifest":      func(dir string) error { return os.Remove(filepath.Join(dir, manifestFile)) },
		"damaged manifest": func(dir string) error { return os.Truncate(filepath.Join(dir, manifestFile), 50) },
		"another folder":   func(dir string) error { return os.CopyFS(filepath.Join(dir, "T"), os.DirFS(filepath.Join(dir, "S"))) },
		"short, and of an earlier release": func(dir string) error {
			removeManifest(t, dir)
			return os.Truncate(filepath.Join(dir, "S", dataFile), 100)
		},
		"data is empty": func(dir string) error { return os.Truncate(filepath.Join(dir, "S", dataFile), 0) },
	} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "backup")
			if err := Backup(within(t, 20*time.Second), s, dir); err != nil {
				t.Fatal(err)
			}
			if err := damage(dir); err != nil {
				t.Fatal(err)
			}
			if _, err := CheckBackup(t.Context(), dir); !errors.Is(err, ErrBackup) {
				t.Errorf("the check returns %v", err)
			}
			if err := Restore(within(t, 20*time.Second), fresh, dir); !errors.Is(err, ErrBackup) {
				t.Errorf("got %v", err)
			}
			if st, err := jetStream(t, fresh.Conn()).Stream(t.Context(), "A"); !errors.Is(err, jetstream.ErrStreamNotFound) {
				t.Errorf("it has left %+v, %v", st, err)
			}
		})
	}
}

// A restore that was canceled can be repeated, on one server and on three.
func TestRestoreAgain(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	s := start(t, embedded.Config{Dir: t.TempDir()})
	js := jetStream(t, s.Conn())
	if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s.>"}}); err != nil {
		t.Fatal(err)
	}
	_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "A"}) // It is complete when the restore is canceled.
	must(t, err)
	const total = 600
	for range total {
		noise := make([]byte, 8<<10) // it fills many chunks
		_, _ = rand.Read(noise)
		if _, err := js.Publish(t.Context(), "s.x", noise); err != nil {
			t.Fatal(err)
		}
	}
	dir := filepath.Join(t.TempDir(), "backup")
	if err := Backup(within(t, 20*time.Second), s, dir); err != nil {
		t.Fatal(err)
	}
	_, three := startCluster(t)
	for name, fresh := range map[string]*embedded.Server{"one": start(t, embedded.Config{Dir: t.TempDir()}), "three": three[0]} {
		ctx, cancel := context.WithCancel(within(t, time.Minute))
		_, err := RestoreWithProgress(ctx, fresh, dir, func(p BackupProgress) {
			if p.Step == "restoring S" && p.Bytes > p.Total/4 {
				cancel()
			}
		})
		cancel()
		if !errors.Is(err, context.Canceled) {
			t.Errorf("%s: %v", name, err)
		}
		js := jetStream(t, fresh.Conn())
		if st, err := js.Stream(t.Context(), "S"); err == nil {
			t.Errorf("%s: there is a stream with %d of %d messages", name, st.CachedInfo().State.Msgs, total)
		}
		if err := Restore(within(t, time.Minute), fresh, dir); err != nil {
			t.Errorf("%s, again: %v", name, err)
		}
		if st, err := js.Stream(t.Context(), "S"); err != nil || st.CachedInfo().State.Msgs != total {
			t.Errorf("%s: restored %+v, %v", name, st, err)
		}
	}
}

// Each volume has folders that belong to the system.
func TestBackupInTheRootOfAVolume(t *testing.T) {
	natstest.Scenario(t)
	s := start(t, embedded.Config{Dir: t.TempDir()})
	js := jetStream(t, s.Conn())
	if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s.>"}}); err != nil {
		t.Fatal(err)
	}
	put(t, js, "1")
	volume := t.TempDir()
	for _, folder := range []string{"lost+found", ".Trash-1000", "System Volume Information"} {
		if err := os.Mkdir(filepath.Join(volume, folder), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	if err := Backup(within(t, 20*time.Second), s, volume); err != nil {
		t.Fatal(err)
	}
	if err := Backup(t.Context(), s, volume); !errors.Is(err, ErrBackup) || !strings.Contains(err.Error(), "it contains S") {
		t.Errorf("overwrote a backup: %v", err)
	}
	fresh := start(t, embedded.Config{Dir: t.TempDir()})
	if err := Restore(within(t, 20*time.Second), fresh, volume); err != nil {
		t.Fatal(err)
	}
	if st, err := jetStream(t, fresh.Conn()).Stream(t.Context(), "S"); err != nil || st.CachedInfo().State.Msgs != 1 {
		t.Errorf("restored %+v, %v", st, err)
	}
}

// The server ends before it says whether the stream is restored.
func TestRestoreEndsWithTheConnection(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	s := start(t, embedded.Config{Dir: t.TempDir()})
	js := jetStream(t, s.Conn())
	if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s.>"}}); err != nil {
		t.Fatal(err)
	}
	put(t, js, "1")
	dir := filepath.Join(t.TempDir(), "backup")
	if err := Backup(within(t, 20*time.Second), s, dir); err != nil {
		t.Fatal(err)
	}

	silent, err := server.NewServer(&server.Options{Host: "127.0.0.1", Port: server.RANDOM_PORT, NoLog: true, NoSigs: true})
	if err != nil {
		t.Fatal(err)
	}
	silent.Start()
	defer silent.WaitForShutdown()
	defer silent.Shutdown()
	proxy := natstest.NewProxy(t, silent.ClientURL())
	nc := natstest.Dial(t, silent.ClientURL())
	for subject, answer := range map[string]string{"$JS.API.STREAM.RESTORE.S": `{"deliver_subject":"chunks"}`, "chunks": ""} {
		if _, err := nc.Subscribe(subject, func(m *nats.Msg) {
			if subject == "chunks" && len(m.Data) == 0 { // the end
				proxy.Drop()
				return
			}
			if err := m.Respond([]byte(answer)); err != nil {
				t.Error(err)
			}
		}); err != nil {
			t.Fatal(err)
		}
	}
	if err := nc.FlushWithContext(within(t, 20*time.Second)); err != nil {
		t.Fatal(err)
	}
	srv, err := embedded.DialOrStart(t.Context(), proxy.URL(), embedded.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer srv.Close()
	if err := Restore(within(t, 20*time.Second), srv, dir); !errors.Is(err, nats.ErrDisconnected) {
		t.Error(err)
	}
}

func TestRestoreKeepsLargeLimits(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	from, to, dir := start(t, embedded.Config{Dir: t.TempDir()}), start(t, embedded.Config{Dir: t.TempDir()}), t.TempDir()
	want := jetstream.StreamConfig{Name: "S", MaxMsgs: 1<<63 - 1, MaxMsgsPerSubject: 1<<53 + 1}
	if _, err := jetStream(t, from.Conn()).CreateStream(t.Context(), want); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(Backup(t.Context(), from, dir), Restore(t.Context(), to, dir)); err != nil {
		t.Fatal(err)
	}
	s, err := jetStream(t, to.Conn()).Stream(t.Context(), "S")
	if err != nil {
		t.Fatal(err)
	}
	if got := s.CachedInfo().Config; got.MaxMsgs != want.MaxMsgs || got.MaxMsgsPerSubject != want.MaxMsgsPerSubject {
		t.Errorf("the limits are %d and %d", got.MaxMsgs, got.MaxMsgsPerSubject)
	}
}
