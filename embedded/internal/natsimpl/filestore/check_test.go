package filestore

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/embedded/internal/durable"
	"github.com/catga/catga-go/embedded/internal/natsimpl"
	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) { natstest.Main(m) }

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// useServer runs a plain nats-server in dir until use returns.
func useServer(t testing.TB, dir, key string, use func(jetstream.JetStream)) {
	t.Helper()
	useServerWith(&server.Options{StoreDir: dir, JetStreamKey: key}, use)
}

func useServerWith(options *server.Options, use func(jetstream.JetStream)) {
	options.JetStream = true
	options.DontListen = true
	options.NoSigs = true
	srv := must(server.NewServer(options))
	srv.Start()
	defer srv.WaitForShutdown()
	defer srv.Shutdown()
	nc := must(nats.Connect("", nats.InProcessServer(srv)))
	defer nc.Close()
	use(must(jetstream.New(nc)))
}

// fillStore lets a plain nats-server add messages to the stream S in dir.
func fillStore(t testing.TB, dir, key string, config jetstream.StreamConfig, count, size int) *Store {
	t.Helper()
	useServer(t, dir, key, func(js jetstream.JetStream) {
		config.Name = "S"
		must(js.CreateOrUpdateStream(t.Context(), config))
		for n := range count {
			m := &nats.Msg{Subject: "S", Header: nats.Header{"A": {"b"}}, Data: bytes.Repeat([]byte("x"), size)}
			if (count-n)%1000 == 1 { // The acknowledgement paces the others.
				must(js.PublishMsg(t.Context(), m))
			} else {
				must(0, js.Conn().PublishMsg(m))
			}
		}
	})
	return New(filepath.Join(dir, "jetstream"), key)
}

func isDamaged(t testing.TB, s *Store) bool {
	t.Helper()
	return len(must(s.Check(t.Context(), true)).Damaged()) > 0
}

func TestEveryFlippedBitIsDamageAndNoTornWriteIs(t *testing.T) {
	natstest.Scenario(t)
	for _, key := range []string{"", "secret"} {
		s := fillStore(t, t.TempDir(), key, jetstream.StreamConfig{}, 2, 5)
		file := s.resolve(s.streamDir("S").blockFile(1))
		intact := must(os.ReadFile(file))
		check := func(content []byte) bool {
			must(0, os.Remove(file))
			must(0, os.WriteFile(file, content, 0o600))
			return isDamaged(t, s)
		}
		for bit := range 8 * len(intact) {
			flipped := slices.Clone(intact)
			flipped[bit/8] ^= 1 << (bit % 8)
			if !check(flipped) {
				t.Errorf("key %q: bit %d goes unnoticed", key, bit)
			}
		}
		for size := range len(intact) + 1 {
			if check(intact[:size]) {
				t.Errorf("key %q: a write that ends at byte %d is damage", key, size)
			}
		}
		if check(append(intact, make([]byte, 1000)...)) {
			t.Errorf("key %q: unwritten sectors are damage", key)
		}
	}
}

func TestCompressedBlocksAreVerified(t *testing.T) {
	natstest.Scenario(t)
	for _, key := range []string{"", "secret"} {
		s := fillStore(t, t.TempDir(), key, jetstream.StreamConfig{Compression: jetstream.S2Compression, MaxBytes: 120_000}, 100, 1000)
		if isDamaged(t, s) {
			t.Error("an intact store is damaged")
		}
		file := s.resolve(s.streamDir("S").blockFile(1))
		content := must(os.ReadFile(file))
		content[len(content)/2] ^= 1
		must(0, os.WriteFile(file, content, 0o600))
		if !isDamaged(t, s) {
			t.Error("the damage goes unnoticed")
		}
	}
}

func TestAnotherServerInvalidatesTheSeal(t *testing.T) {
	natstest.Scenario(t)
	dir := t.TempDir()
	must(0, fillStore(t, dir, "", jetstream.StreamConfig{}, 1, 5).Seal(nil))
	if r := must(fillStore(t, dir, "", jetstream.StreamConfig{}, 1, 5).Check(t.Context(), true)); r.IsSealed || len(r.Damaged()) > 0 {
		t.Errorf("%+v", r)
	}
}

func TestSealProtectsAnUnknownFormat(t *testing.T) {
	natstest.Scenario(t)
	s := fillStore(t, t.TempDir(), "", jetstream.StreamConfig{MaxBytes: 120_000}, 100, 1000)
	s.support = natsimpl.Unknown
	must(0, s.Seal(nil))
	file := s.resolve(s.streamDir("S").blockFile(1))
	must(0, os.WriteFile(file, bytes.Replace(must(os.ReadFile(file)), []byte("x"), []byte("y"), 1), 0o600))
	if r := must(s.Check(t.Context(), true)); len(r.Disabled) == 0 || len(r.Damaged()) != 1 {
		t.Errorf("%+v", r)
	}
}

func TestInterruptedSetAsideIsCompleted(t *testing.T) {
	s := New(filepath.Join(t.TempDir(), "jetstream"))
	dirs := (&Copy{Name: "S", Groups: []string{"G"}}).listDirs()
	must(0, os.MkdirAll(filepath.Join(s.IncidentDir("i"), dirs[0]), 0o700))
	must(0, os.MkdirAll(s.resolve(dirs[1]), 0o700))
	must(0, durable.WriteJSON(s.resolve("../"+planFile), plan{"i", dirs}))
	must(0, s.FinishSetAside())
	if s.exists(dirs[1]) || s.exists("../"+planFile) || !s.exists("../"+AsideDir+"/i/"+dirs[1]) {
		t.Error("the Raft log has not followed its stream")
	}
}

func TestGroupThatWasSetAsideIsNotIntactUntilItsRefillHasFinished(t *testing.T) {
	s := New(filepath.Join(t.TempDir(), "jetstream"))
	for _, damaged := range []string{"A", "B"} {
		for _, group := range []string{"A", "B", "C"} { // In the second round, A has a partial log.
			must(0, os.MkdirAll(s.resolve(groupsDir+"/"+group), 0o700))
		}
		must(0, s.SetAside(damaged, []*Copy{{Name: "S", Groups: []string{damaged}}}))
	}
	if intact, isRefilling := s.ReadRefill(); !isRefilling || len(intact) != 1 || intact[0] != "C" {
		t.Errorf("refilling: %v, intact: %v", isRefilling, intact)
	}
	must(0, s.FinishRefill())
	if _, isRefilling := s.ReadRefill(); isRefilling {
		t.Error("the refill continues")
	}
}

func FuzzDecoders(f *testing.F) {
	h := newHasher("S-1")
	f.Add(h.encodeTombstone(7, 1))
	f.Add([]byte{22, 2, 0, 0, 1, 1, 1, 2, 1, 1, 0, 0})
	f.Add([]byte{indexMagic, indexVersion, 1, 9, 1, 2, 1, 2, 1, 1, 'a', 1, 1, 1, 1, 1, 9, 1, 0, 1, 0, 0, 0, 0})
	f.Fuzz(func(t *testing.T, content []byte) {
		_, _ = decodePosition(content)
		parseIndex(content).excludes(1)
		block{hasher: h, stored: content, records: content}.isTornAt(0)
		if r, ok := h.parseRecord(content); ok && (r.size < minRecordSize || r.size > len(content)) {
			t.Errorf("%+v", r)
		}
	})
}

var storeMiB = flag.Int("store-mib", 64, "size of the store in BenchmarkCheck")

func BenchmarkCheck(b *testing.B) {
	for _, size := range []int{200, 4000} {
		for _, key := range []string{"", "secret"} {
			b.Run(fmt.Sprintf("bytes=%d/encrypted=%v", size, key != ""), func(b *testing.B) {
				const overhead = 53
				s := fillStore(b, b.TempDir(), key, jetstream.StreamConfig{}, *storeMiB<<20/(size+overhead), size)
				must(0, durable.SyncTree(s.root)) // An embedded server has done that while it ran.
				began := time.Now()
				must(0, s.Seal(nil))
				sealed := time.Since(began)
				b.ReportAllocs()
				for b.Loop() {
					if isDamaged(b, s) {
						b.Fatal("the store is damaged")
					}
				}
				b.ReportMetric(sealed.Seconds(), "s/stop")
			})
		}
	}
}
