package embedded

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/embedded/internal/natsimpl/filestore"
	"github.com/catga/catga-go/embedded/internal/natsimpl/rekey"
	"github.com/catga/catga-go/internal/natstest"
)

// onDisk reports whether a file in dir contains text.
func onDisk(t *testing.T, dir, text string) (found bool) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		found = found || bytes.Contains(content, []byte(text))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// A directory gets encrypted and changes its key without losing anything, and its messages are readable with the key only.
func TestEncryption(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	const plain = "this is a secret message"
	dir := t.TempDir()
	use := func(cfg Config, do func(jetstream.JetStream)) {
		t.Helper()
		cfg.Dir = dir
		s, err := Start(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		js, err := jetstream.New(s.Conn())
		if err != nil {
			t.Fatal(err)
		}
		do(js)
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
	readable := func(js jetstream.JetStream) {
		t.Helper()
		s, err := js.Stream(t.Context(), "S")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := s.Consumer(t.Context(), "C"); err != nil {
			t.Error(err)
		}
		if m, err := s.GetMsg(t.Context(), 1); err != nil || string(m.Data) != plain {
			t.Errorf("%+v, %v", m, err)
		}
	}
	use(Config{}, func(js jetstream.JetStream) {
		if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}}); err != nil {
			t.Fatal(err)
		}
		must(js.CreateConsumer(t.Context(), "S", jetstream.ConsumerConfig{Durable: "C"}))
		if _, err := js.Publish(t.Context(), "s", []byte(plain)); err != nil {
			t.Fatal(err)
		}
	})
	if !onDisk(t, dir, plain) {
		t.Fatal("without a key, the message is not on disk in the clear: this test sees nothing")
	}
	use(Config{EncryptionKey: "first"}, readable)
	if onDisk(t, dir, plain) {
		t.Error("the message is on disk in the clear")
	}
	use(Config{EncryptionKey: "second", OldEncryptionKey: "first"}, readable)
	use(Config{EncryptionKey: "second"}, readable)
	for _, key := range []string{"", "first"} {
		s, err := Start(within(t, 3*time.Second), Config{Dir: dir, EncryptionKey: key})
		if err == nil {
			t.Errorf("it starts with the key %q", key)
			_ = s.Close()
		} else if !strings.Contains(err.Error(), "EncryptionKey") {
			t.Errorf("key %q: %v", key, err)
		}
	}
	use(Config{EncryptionKey: "second"}, readable)
}

func TestInterruptedRotationKeepsConsumers(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	cfg := Config{Dir: t.TempDir(), EncryptionKey: "first"}
	s := start(t, cfg)
	js := jetStream(t, s.Conn())
	must(js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s.*"}}))
	c := must(js.CreateConsumer(t.Context(), "S", jetstream.ConsumerConfig{Durable: "C", FilterSubject: "s.a", AckWait: time.Hour}))
	for range 3 {
		must(js.Publish(t.Context(), "s.a", nil))
	}
	must(c.Next())
	if err := must(c.Next()).DoubleAck(t.Context()); err != nil {
		t.Fatal(err)
	}
	want := must(c.Info(t.Context()))
	cfg = Config{Dir: cfg.Dir, EncryptionKey: "second", OldEncryptionKey: "first"}
	rotation := rekey.Rotation{Dir: cfg.Dir, Key: "second", OldKey: "first"}
	// The crash comes after the commit, when the original is gone and its copy is not in place yet.
	err := errors.Join(s.Close(), rotation.Prepare(t.Context()), os.RemoveAll(streamFile(cfg, "S", "obs/C")))
	if err != nil {
		t.Fatal(err)
	}
	got := must(jetStream(t, start(t, cfg).Conn()).Consumer(t.Context(), "S", "C")).CachedInfo()
	if !reflect.DeepEqual(got.Config, want.Config) || got.Delivered.Stream != 2 || got.NumAckPending != 1 || got.NumPending != 1 {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if left := filestore.Glob(cfg.Dir, "catga.rotat*"); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}

func measureRaftLogs(dir string) (size int64) {
	for _, block := range filestore.Glob(dir, storeDir+"/$SYS/_js_/*/msgs/*.blk") {
		size += must(os.Stat(block)).Size()
	}
	return size
}

// pullReplicated returns the next message of a consumer whose leader may not be known to every server yet.
func pullReplicated(t *testing.T, c jetstream.Consumer) (m jetstream.Msg) {
	t.Helper()
	natstest.Eventually(t, "the consumer delivers a message", func() bool {
		var err error
		m, err = c.Next()
		return err == nil
	})
	return m
}

// Three servers start to encrypt and then rotate their keys in rolling restarts, and lose nothing.
func TestEncryptionOfACluster(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	const plain = "this-is-a-secret-message"
	cfgs := configs(t, 3)
	servers := startAll(t, cfgs)
	if err := put(within(t, 20*time.Second), replicated(t, servers[0].Conn()), plain); err != nil {
		t.Fatal(err)
	}
	must(jetStream(t, servers[0].Conn()).CreateConsumer(t.Context(), "S", jetstream.ConsumerConfig{Durable: "C"}))
	explicit := jetstream.ConsumerConfig{Durable: "R", Replicas: 3}
	pullReplicated(t, must(jetStream(t, servers[0].Conn()).CreateConsumer(t.Context(), "S", explicit)))
	for step := range 2 * len(cfgs) {
		i := step % len(cfgs)
		if err := servers[i].Close(); err != nil {
			t.Fatal(err)
		}
		cfgs[i].OldEncryptionKey = cfgs[i].EncryptionKey
		cfgs[i].EncryptionKey = fmt.Sprint("key ", step)
		servers[i] = startAll(t, cfgs[i:i+1])[0]
		awaitReplicas(t, jetStream(t, servers[i].Conn()), 3)
	}
	crashed := make([]string, len(cfgs)) // Unlike a shutdown, a crash leaves entries in the Raft logs.
	for i, cfg := range cfgs {
		natstest.Eventually(t, "the directory is copied", func() bool {
			crashed[i] = t.TempDir()
			return os.CopyFS(crashed[i], os.DirFS(cfg.Dir)) == nil
		})
	}
	for _, s := range servers {
		if n := messages(t, s.Conn()); n != 1 {
			t.Errorf("%d messages", n)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
	for i := range cfgs { // When all rotate together, no peer can repair what a rotation has lost.
		cfgs[i].Dir = crashed[i]
		previous, logSize := cfgs[i].EncryptionKey, measureRaftLogs(cfgs[i].Dir)
		cfgs[i].EncryptionKey = "last key"
		for _, old := range []string{"mistyped", previous, previous} {
			cfgs[i].OldEncryptionKey = old
			rotation := rekey.Rotation{Dir: cfgs[i].Dir, Key: cfgs[i].EncryptionKey, OldKey: old, IsClustered: true}
			if err := rotation.Run(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if got := measureRaftLogs(cfgs[i].Dir); got != logSize || got == 0 {
			t.Errorf("the Raft logs have %d bytes, and had %d", got, logSize)
		}
	}
	for i, s := range startAll(t, cfgs) {
		_ = s.Close()
		cfgs[i].OldEncryptionKey = ""
	}
	servers = startAll(t, cfgs)
	info := must(jetStream(t, servers[0].Conn()).Consumer(within(t, time.Minute), "S", "R")).CachedInfo()
	if info.NumAckPending != 1 || info.Config.Replicas != 3 {
		t.Errorf("the consumer has changed: %+v", info)
	}
	consumer := must(jetStream(t, servers[0].Conn()).Consumer(within(t, time.Minute), "S", "C"))
	if m := pullReplicated(t, consumer); string(m.Data()) != plain {
		t.Errorf("got %q without the old keys", m.Data())
	}
	for _, s := range servers {
		_ = s.Close()
	}
	for _, cfg := range cfgs {
		if onDisk(t, cfg.Dir, plain) {
			t.Errorf("%s has the message on disk in the clear", cfg.Name)
		}
	}
}
