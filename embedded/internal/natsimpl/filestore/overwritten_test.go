package filestore

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/embedded/internal/natsimpl"
	"github.com/catga/catga-go/internal/natstest"
)

// blockBytes is the size of the blocks in a small stream.
const blockBytes = 32_000

// bucket is the stream S of a plain nats-server, whose starts are prepared like those of an embedded one.
type bucket struct {
	t           *testing.T
	dir         string
	key, oldKey string
	isLazy      bool
	support     natsimpl.Support
	config      jetstream.StreamConfig

	js     jetstream.JetStream
	stream jetstream.Stream
}

func newBucket(t *testing.T, key string) *bucket {
	return &bucket{t: t, dir: t.TempDir(), key: key, support: natsimpl.Verified, config: jetstream.StreamConfig{
		Name: "S", Subjects: []string{"*"}, MaxMsgsPerSubject: 1, MaxBytes: 120_000, Discard: jetstream.DiscardNew, AllowMsgTTL: true,
	}}
}

func (b *bucket) store() *Store {
	s := New(filepath.Join(b.dir, DirName), b.key, b.oldKey)
	s.support = b.support
	return s
}

func (b *bucket) run(use func()) {
	b.t.Helper()
	s := b.store()
	report := must(s.Check(b.t.Context(), !b.isLazy))
	if damaged := report.Damaged(); len(damaged) > 0 {
		b.t.Fatalf("got damage, want none: %s", damaged[0].DescribeDamage())
	}
	must(0, s.Release(report))

	useServerWith(&server.Options{StoreDir: b.dir, JetStreamKey: b.key, JetStreamOldKey: b.oldKey}, func(js jetstream.JetStream) {
		b.js = js
		b.stream = must(js.CreateStream(b.t.Context(), b.config))
		use()
	})
}

func (b *bucket) runAndStop(use func()) {
	b.t.Helper()
	b.run(use)
	must(0, b.store().Seal(nil))
}

// runAndCrash continues with the files that the server had before its shutdown.
func (b *bucket) runAndCrash(use func()) {
	b.t.Helper()
	image := b.t.TempDir()
	b.run(func() {
		use()
		for errors.Is(os.CopyFS(image, os.DirFS(b.dir)), fs.ErrNotExist) { // The server was removing a temporary file.
			image = b.t.TempDir()
		}
	})
	b.dir = image
}

func (b *bucket) put(key string, size int, opts ...jetstream.PublishOpt) (seq uint64) {
	return must(b.js.Publish(b.t.Context(), key, make([]byte, size), opts...)).Sequence
}

func (b *bucket) delete(seq uint64) { must(0, b.stream.DeleteMsg(b.t.Context(), seq)) }

// read returns the latest sequence number of each key.
func (b *bucket) read() map[string]uint64 {
	keys := map[string]uint64{}
	for key := range must(b.stream.Info(b.t.Context(), jetstream.WithSubjectFilter(">"))).State.Subjects {
		keys[key] = must(b.stream.GetLastMsgForSubject(b.t.Context(), key)).Sequence
	}
	return keys
}

func (b *bucket) expect(want map[string]uint64) {
	b.t.Helper()
	if got := b.read(); !maps.Equal(got, want) {
		b.t.Fatalf("got the keys %v, want %v", got, want)
	}
}

// overwriteInOwnBlock leaves "kept" and a value of "key" in the first block, and its successor alone in the second.
func (b *bucket) overwriteInOwnBlock(opts ...jetstream.PublishOpt) {
	b.put("kept", 1)
	b.put("key", 1, opts...)
	b.put("key", blockBytes)
}

func TestRemovedValuesStayAwayAfterACrash(t *testing.T) {
	natstest.Scenario(t)
	for name, prepare := range map[string]func(*bucket){
		"successor in the blocks": func(b *bucket) {
			b.runAndCrash(func() {
				b.put("kept", 1)
				b.put("key", 1)
				b.delete(b.put("key", 1))
			})
		},
		"deleted before the index": func(b *bucket) {
			b.isLazy = true
			b.runAndStop(func() {
				b.overwriteInOwnBlock()
				b.delete(3)
			})
			b.runAndCrash(func() { b.delete(b.put("other", 1)) })
		},
		"deleted after the index": func(b *bucket) {
			b.runAndStop(func() { b.overwriteInOwnBlock() })
			b.runAndCrash(func() { b.delete(3) })
		},
		"deleted between two crashes": func(b *bucket) {
			b.runAndCrash(func() { b.overwriteInOwnBlock() })
			b.runAndCrash(func() { b.delete(3) })
		},
		"new key after a clean stop": func(b *bucket) {
			b.runAndStop(func() {
				b.overwriteInOwnBlock()
				b.delete(3)
			})
			b.oldKey = b.key
			b.key = "next"
		},
		"salvage": func(b *bucket) {
			b.runAndStop(func() {
				b.overwriteInOwnBlock()
				b.delete(3)
			})
			s := b.store()
			must(0, os.WriteFile(s.resolve(s.streamDir("S").checksumFile()), []byte("damaged"), 0o600))
			must(0, s.Salvage("incident", must(s.Check(b.t.Context(), true)).Copies["S"]))
			must(0, os.Remove(s.resolve(ledgerFile)))
		},
	} {
		for _, key := range []string{"", "secret"} {
			t.Run(fmt.Sprintf("%s/key=%s", name, key), func(t *testing.T) {
				b := newBucket(t, key)
				prepare(b)
				for range 2 {
					b.runAndCrash(func() { b.expect(map[string]uint64{"kept": 1}) })
				}
			})
		}
	}
}

// The index has reached the disk, but the block with the latest value has not.
func TestValueOutlivesItsLostSuccessor(t *testing.T) {
	natstest.Scenario(t)
	for _, losesEnd := range []bool{false, true} {
		b := newBucket(t, "secret")
		b.isLazy = true
		b.run(func() {
			b.overwriteInOwnBlock()
			b.put("later", blockBytes)
		})

		d := b.store().streamDir("S")
		want := map[string]uint64{"kept": 1, "key": 2, "later": 4}
		must(0, os.Truncate(d.resolve(d.blockFile(2)), 0))
		if losesEnd {
			must(0, os.Truncate(d.resolve(d.keyFile(3)), 0))
			delete(want, "later")
		}

		b.runAndCrash(func() { b.expect(want) })
		b.isLazy = false
		b.run(func() {
			b.expect(want)
			if seq := b.put("next", 1); seq != 5 {
				t.Errorf("the stream continues at %d, want 5", seq)
			}
		})
	}
}

func TestEmptiedBucketKeepsItsSequence(t *testing.T) {
	natstest.Scenario(t)
	b := newBucket(t, "")
	b.runAndStop(func() { b.overwriteInOwnBlock() })
	b.runAndCrash(func() { b.delete(3) })
	b.runAndCrash(func() { b.delete(1) })
	b.run(func() {
		if seq := b.put("next", 1); seq != 4 {
			t.Errorf("the stream continues at %d, want 4", seq)
		}
	})
}

// nats-server applies the limit of bytes first, and would count the evicted messages.
func TestEvictedMessagesDisplaceNoOthers(t *testing.T) {
	natstest.Scenario(t)
	b := newBucket(t, "")
	b.config.Discard = jetstream.DiscardOld
	b.config.MaxMsgsPerSubject = 3
	b.config.MaxBytes = 10_000
	b.runAndCrash(func() {
		b.put("quiet", 1)
		for range 20 {
			b.put("busy", 1000)
		}
	})
	b.run(func() { b.expect(map[string]uint64{"quiet": 1, "busy": 21}) })
}

// The value returns, because its successor has come and gone between two indexes.
func TestValueWithoutAProofStillExpires(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		b := newBucket(t, "")
		b.runAndCrash(func() {
			b.overwriteInOwnBlock(jetstream.WithMsgTTL(time.Hour))
			b.delete(3)
			time.Sleep(3 * time.Minute) // The server writes its table of expiry times without that value.
		})
		d := b.store().streamDir("S")
		must(0, os.Remove(d.resolve(d.indexFile())))

		b.run(func() {
			time.Sleep(time.Hour) // The value expires.
			b.expect(map[string]uint64{"kept": 1})
		})
	})
}

func TestBlocksChangeOnlyAfterACrashOfAKnownServer(t *testing.T) {
	natstest.Scenario(t)
	for name, c := range map[string]struct {
		support    natsimpl.Support
		end        func(*bucket, func())
		wantBlocks int
	}{
		"crash":          {natsimpl.Verified, (*bucket).runAndCrash, 3},
		"later release":  {natsimpl.Compatible, (*bucket).runAndCrash, 3},
		"clean stop":     {natsimpl.Verified, (*bucket).runAndStop, 2},
		"unknown server": {natsimpl.Unknown, (*bucket).runAndCrash, 2},
	} {
		b := newBucket(t, "")
		b.support = c.support
		c.end(b, func() { b.overwriteInOwnBlock() })

		s := b.store()
		must(0, s.Release(must(s.Check(t.Context(), true))))
		if got := len(s.streamDir("S").listBlocks()); got != c.wantBlocks {
			t.Errorf("%s: got %d blocks, want %d", name, got, c.wantBlocks)
		}
	}
}

func TestCrashesAmongRandomWritesLoseAndReviveNoOverwrite(t *testing.T) {
	natstest.Scenario(t)
	for seed, key := range []string{"", "secret"} {
		random := rand.New(rand.NewPCG(uint64(seed), 0))
		b := newBucket(t, key)
		want := map[string]uint64{}
		deleted := map[uint64]bool{} // since the last start
		var last uint64

		for range 15 {
			run := []func(func()){b.runAndCrash, b.runAndCrash, b.runAndStop}[random.IntN(3)]
			run(func() {
				for name, seq := range b.read() {
					if deleted[seq] && want[name] == 0 { // nats-server omits the tombstone of the last message in a block.
						want[name] = seq
					}
				}
				clear(deleted)
				b.expect(want)

				lastAtStart := last // The removal of a later message could leave no proof.
				for range random.IntN(60) {
					name := fmt.Sprint("k", random.IntN(20))
					if seq := want[name]; seq > 0 && seq <= lastAtStart && random.IntN(3) > 0 {
						b.delete(seq)
						deleted[seq] = true
						delete(want, name)
						continue
					}

					last++
					if want[name] = b.put(name, random.IntN(5000)); want[name] != last {
						t.Fatalf("the stream continues at %d, want %d", want[name], last)
					}
				}
			})
		}
	}
}
