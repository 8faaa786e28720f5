package filestore

import (
	"bytes"
	"os"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/embedded/internal/natsimpl"
	"github.com/catga/catga-go/internal/natstest"
)

// markStream returns the mark that a running server would record for the stream S.
func markStream(s *Store, lastSeq uint64) Mark {
	return Mark{Created: must(s.streamDir("S").readConfig()).Created, LastSeq: lastSeq, End: s.FindEnd("S")}
}

// dropLastRecord does what deletions and a compaction can do: it removes the last message, and begins a block of tombstones.
func dropLastRecord(s *Store) {
	d, end := s.streamDir("S"), s.FindEnd("S")
	b := must(d.loadBlock(end.Block))
	must(0, os.Truncate(d.resolve(d.blockFile(end.Block)), end.Offset-int64(declaredSize(b.records))))
	must(0, d.advanceTo(2))
	must(0, os.Remove(d.resolve(d.indexFile())))
}

func TestOnlyTheEndOfTheBlocksProvesALoss(t *testing.T) {
	natstest.Scenario(t)
	const count = 50
	lastBlock := func(s *Store) string { return s.resolve(s.streamDir("S").blockFile(s.FindEnd("S").Block)) }
	tearAfterCompaction := func(s *Store) {
		dropLastRecord(s)
		must(0, os.WriteFile(lastBlock(s), append(must(os.ReadFile(lastBlock(s))), 30, 0, 0), 0o600))
	}
	for name, c := range map[string]struct {
		change          func(*Store)
		isOld, isSealed bool // An old mark has no end.
		want            string
	}{
		"compaction":                      {change: dropLastRecord},
		"compaction and a torn write":     {change: tearAfterCompaction},
		"compaction, old seal":            {change: dropLastRecord, isOld: true, isSealed: true},
		"compaction, old mark":            {change: dropLastRecord, isOld: true, want: "doubt"},
		"missing last block":              {change: func(s *Store) { must(0, os.Remove(lastBlock(s))) }, want: "damage"},
		"missing last block, old mark":    {change: func(s *Store) { must(0, os.Remove(lastBlock(s))) }, isOld: true, want: "damage"},
		"last block truncated to nothing": {change: func(s *Store) { must(0, os.Truncate(lastBlock(s), 0)) }, want: "damage"},
	} {
		t.Run(name, func(t *testing.T) {
			dir, config := t.TempDir(), jetstream.StreamConfig{MaxBytes: 120_000}
			s := fillStore(t, dir, "", config, count, 1000)
			mark := markStream(s, count)
			if c.isOld {
				mark.End = Position{}
			}
			c.change(s)
			record := map[bool]func(map[string]Mark) error{false: s.WriteMarks, true: s.Seal}[c.isSealed]
			must(0, record(map[string]Mark{"S": mark}))
			r := must(s.Check(t.Context(), true))
			found := r.Copies["S"]
			if (len(found.Damage) > 0) != (c.want == "damage") || (len(found.Doubts) > 0) != (c.want == "doubt") {
				t.Fatalf("got %+v, want %q", found, c.want)
			}
			if c.want == "damage" || c.isSealed {
				return
			}
			must(0, s.Release(r))
			fillStore(t, dir, "", config, 1, 5)
			if last := s.streamDir("S").scanBlocks(Mark{}).lastMessage; last != count+1 {
				t.Errorf("the stream continues at %d", last)
			}
		})
	}
}

func TestStagedConfigurationIsNoDamage(t *testing.T) {
	natstest.Scenario(t)
	for _, key := range []string{"", "secret"} {
		dir := t.TempDir()
		s := fillStore(t, dir, key, jetstream.StreamConfig{}, 2, 5)
		file := s.resolve(s.streamDir("S").configFile())
		previous := must(os.ReadFile(file))
		fillStore(t, dir, key, jetstream.StreamConfig{MaxMsgs: 100}, 1, 5)
		must(0, os.Rename(file, file+stagedSuffix))
		must(0, os.WriteFile(file, previous, 0o600))
		if isDamaged(t, s) {
			t.Errorf("key %q: a crash before the rename is damage", key)
		}
	}
}

func TestUnverifiedVersionNeedsProof(t *testing.T) {
	natstest.Scenario(t)
	s := fillStore(t, t.TempDir(), "", jetstream.StreamConfig{}, 2, 5)
	s.support = natsimpl.Compatible
	d := s.streamDir("S")
	must(0, os.Rename(d.resolve(d.configFile()), d.resolve(d.configFile()+".next")))
	if c := must(s.Check(t.Context(), true)).Copies["S"]; len(c.Damage) > 0 || len(c.Doubts) != 1 {
		t.Errorf("a configuration under another name gives %+v", c)
	}
	block := d.resolve(d.blockFile(1))
	must(0, os.WriteFile(block, bytes.Replace(must(os.ReadFile(block)), []byte("xxx"), []byte("xyx"), 1), 0o600))
	if !isDamaged(t, s) {
		t.Error("a failed checksum goes unnoticed")
	}
}

func TestRevivedMessagesExpireAgain(t *testing.T) {
	natstest.Scenario(t)
	dir := t.TempDir()
	s := fillStore(t, dir, "", jetstream.StreamConfig{AllowMsgTTL: true}, 1, 5)
	awaitExpiry := func(js jetstream.JetStream) {
		natstest.Eventually(t, "the message is gone", func() bool { return must(js.Stream(t.Context(), "S")).CachedInfo().State.Msgs == 2 })
	}
	var beforeExpiry Position
	useServer(t, dir, "", func(js jetstream.JetStream) {
		must(js.Publish(t.Context(), "S", nil, jetstream.WithMsgTTL(2*time.Second)))
		must(js.Publish(t.Context(), "S", nil))
		beforeExpiry = s.FindEnd("S")
		awaitExpiry(js)
	})
	// The replay of a Raft log has truncated the tombstone, and another crash has outdated the index.
	d := s.streamDir("S")
	must(0, os.Truncate(d.resolve(d.blockFile(beforeExpiry.Block)), beforeExpiry.Offset))
	must(0, os.Remove(d.resolve(d.indexFile())))
	r := must(s.Check(t.Context(), true))
	r.Copies["S"].Replicas = 3
	must(0, s.Release(r))
	useServer(t, dir, "", awaitExpiry)
}
