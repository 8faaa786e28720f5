package filestore

import (
	"fmt"
	"maps"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/embedded/internal/natsimpl"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

type revisions = map[string]uint64

// cutBucket is a crashed state store. It had lost=1 in a block that is gone, kept=2, and deleted=3 with a tombstone.
type cutBucket struct {
	*bucket
	files blockDir
}

func stateKey(key string) string { return wire.Cluster("shop").StateBucket("accounts").KeySubject(key) }

func newCutBucket(t *testing.T, key string) cutBucket {
	t.Helper()
	return newCutStream(t, key, wire.Cluster("shop").StateBucket("accounts").Stream())
}

func newCutStream(t *testing.T, key, name string) cutBucket {
	t.Helper()
	b := newBucket(t, key)
	b.config.Name = name
	b.config.Subjects = []string{stateKey(">")}
	b.config.AllowAtomicPublish = true
	b.runAndCrash(func() {
		b.put(stateKey("lost"), blockBytes)
		b.put(stateKey("kept"), 1)
		b.delete(b.put(stateKey("deleted"), 1))
	})

	files := b.store().streamDir(b.config.Name)
	must(0, os.Remove(files.resolve(files.blockFile(1))))
	return cutBucket{b, files}
}

// newBatch turns each word into a message. "a" is unconditional, "a=1" expects the revision 1, "a=1@b" expects it of b, and a
// final "+" gives the message a TTL of an hour. A last word "commit" marks its predecessor, and "eob" ends a transaction.
func newBatch(id, words string) (messages []stagedMessage) {
	words, hasCommit := strings.CutSuffix(words, " commit")
	all := strings.Fields(words)
	for n, word := range all {
		lines := []string{"NATS/1.0", server.JSBatchId + ": " + id, fmt.Sprint(server.JSBatchSeq, ": ", n+1)}
		word, hasTTL := strings.CutSuffix(word, "+")
		word, other, _ := strings.Cut(word, "@")
		key, revision, _ := strings.Cut(word, "=")

		if hasTTL {
			lines = append(lines, server.JSMessageTTL+": 1h")
		}
		if revision != "" {
			lines = append(lines, server.JSExpectedLastSubjSeq+": "+revision)
		}
		if other != "" {
			lines = append(lines, server.JSExpectedLastSubjSeqSubj+": "+stateKey(other))
		}
		if key == "eob" {
			key = wire.BarrierKey
			lines = append(lines, server.JSBatchCommit+": eob")
		} else if hasCommit && n == len(all)-1 {
			lines = append(lines, server.JSBatchCommit+": 1")
		}

		header := strings.Join(lines, "\r\n") + "\r\n\r\n"
		messages = append(messages, stagedMessage{stateKey(key), []byte(header), []byte("new")})
	}
	return messages
}

func (d blockDir) appendMessages(firstSeq uint64, messages ...stagedMessage) {
	time.Sleep(time.Millisecond) // Each block is later than the one before it, also in fake time.
	must(0, d.appendBlock(func(h hasher) (records []byte) {
		for n, m := range messages {
			records = h.appendMessage(records, stamp{firstSeq + uint64(n), time.Now().UnixNano()}, m)
		}
		return records
	}))
}

func (b cutBucket) stagedDir(id string) blockDir {
	return b.files.streamDir(b.config.Name + "/" + batchesName + "/" + id)
}

// stage adds a staged batch, whose file is older than the last block of the stream.
func (b cutBucket) stage(id, words string) []stagedMessage {
	staged := b.stagedDir(id)
	messages := newBatch(id, words)
	staged.appendMessages(1, messages...)
	must(0, os.WriteFile(staged.resolve(staged.configFile()), nil, 0o600))
	b.shiftStagedTime(id, -time.Second)
	return messages
}

func (b cutBucket) shiftStagedTime(id string, afterStream time.Duration) {
	at := b.files.statLastBlock().Add(afterStream)
	must(0, os.Chtimes(b.files.resolve(b.stagedDir(id).blockFile(1)), at, at))
}

func (b cutBucket) corrupt(id string) {
	file := b.files.resolve(b.stagedDir(id).blockFile(1))
	content := must(os.ReadFile(file))
	content[len(content)/2] ^= 1
	must(0, os.WriteFile(file, content, 0o600))
	b.shiftStagedTime(id, -time.Second)
}

func (b cutBucket) check() (*Store, *Report, *Copy) {
	s := b.store()
	report := must(s.Check(b.t.Context(), true))
	return s, report, report.Copies[b.config.Name]
}

func (b cutBucket) expectRevisions(want revisions) {
	b.t.Helper()
	got := revisions{}
	for subject, seq := range b.read() {
		got[strings.TrimPrefix(subject, stateKey(""))] = seq
	}
	if !maps.Equal(got, want) {
		b.t.Errorf("got the keys %v, want %v", got, want)
	}
}

func TestOnlyAnAcceptedBatchIsCompleted(t *testing.T) {
	natstest.Scenario(t)
	unchanged := revisions{"kept": 2}
	for name, c := range map[string]struct {
		cut        func(cutBucket)
		want       revisions
		wantRedone int
	}{
		"no message has reached the disk": {
			func(b cutBucket) { b.stage("x", "lost=1 kept=2 deleted=0 new commit") },
			revisions{"lost": 4, "kept": 5, "deleted": 6, "new": 7},
			4,
		},
		"transaction that only reads a key": {
			func(b cutBucket) { b.stage("x", "lost=1 read=2@kept eob") },
			revisions{"lost": 4, "kept": 2, "read": 5},
			2,
		},
		"the lost value was the latest": {
			func(b cutBucket) { b.stage("x", "other=9 eob") },
			revisions{"other": 10, "kept": 2},
			1,
		},
		"the first message has reached the disk": {
			func(b cutBucket) { b.files.appendMessages(4, b.stage("x", "kept=2 lost=1 commit")[0]) },
			revisions{"kept": 4, "lost": 5},
			1,
		},
		"only the last message has reached the disk": {
			func(b cutBucket) { b.files.appendMessages(5, b.stage("x", "kept=2 new=0 commit")[1]) },
			revisions{"kept": 6, "new": 7},
			2,
		},
		"after a refused batch": {
			func(b cutBucket) {
				b.stage("y", "lost=1 new=0 eob")
				b.stage("x", "lost=1 eob")
			},
			revisions{"lost": 4, "kept": 2},
			1,
		},
		"beside an open batch": {
			func(b cutBucket) {
				b.stage("x", "lost=1 eob")
				b.stage("y", "lost=1 new=0")
			},
			revisions{"lost": 4, "kept": 2},
			1,
		},
		"finished": {
			func(b cutBucket) { b.files.appendMessages(4, b.stage("x", "lost=1 commit")...) },
			revisions{"lost": 4, "kept": 2},
			0,
		},
		"followed by another write": {
			func(b cutBucket) {
				b.stage("x", "lost=1 eob")
				b.files.appendMessages(4, newBatch("y", "new commit")...)
			},
			revisions{"kept": 2, "new": 4},
			0,
		},
		"being deleted": {
			func(b cutBucket) {
				b.stage("x", "lost=1 eob")
				must(0, os.Remove(b.files.resolve(b.stagedDir("x").configFile())))
			},
			unchanged, 0,
		},
		"open, and the stream has had no write since": {
			func(b cutBucket) {
				b.stage("x", "lost=1")
				b.shiftStagedTime("x", time.Second)
			},
			unchanged, 0,
		},
		"nothing is lost":           {func(b cutBucket) { b.stage("x", "kept=2 new=0 eob") }, unchanged, 0},
		"refused for a changed key": {func(b cutBucket) { b.stage("x", "lost=1 kept=1 eob") }, unchanged, 0},
		"refused for a deleted key": {func(b cutBucket) { b.stage("x", "lost=1 deleted=3 eob") }, unchanged, 0},
		"refused for a key it read": {func(b cutBucket) { b.stage("x", "kept=2 read=1@lost eob") }, unchanged, 0},
	} {
		for _, key := range []string{"", "secret"} {
			t.Run(name+"/"+key, func(t *testing.T) {
				b := newCutBucket(t, key)
				c.cut(b)

				s, report, stream := b.check()
				must(0, s.Release(report))
				if stream.RedoneWrites != c.wantRedone {
					t.Errorf("RedoneWrites = %d, want %d", stream.RedoneWrites, c.wantRedone)
				}

				b.runAndCrash(func() { b.expectRevisions(c.want) })
				b.run(func() { b.expectRevisions(c.want) })
			})
		}
	}
}

func TestBatchThatCannotBeCompletedIsDamage(t *testing.T) {
	natstest.Scenario(t)
	for name, c := range map[string]struct {
		cut          func(cutBucket)
		wantAccepted revisions
	}{
		"the stream shows no later write": {
			func(b cutBucket) {
				b.stage("x", "lost=1 eob")
				b.shiftStagedTime("x", time.Second)
			},
			revisions{"lost": 4, "kept": 2},
		},
		"a key that it creates seems to exist": {
			func(b cutBucket) { b.stage("x", "lost=1 kept=0 eob") },
			revisions{"lost": 4, "kept": 5},
		},
		"the staged copy is corrupt": {
			func(b cutBucket) {
				b.stage("x", "lost=1 kept=2 eob")
				b.corrupt("x")
			},
			revisions{"kept": 2},
		},
		"the rest of the staged copy is corrupt": {
			func(b cutBucket) {
				b.files.appendMessages(4, b.stage("x", "new=0 lost=1 eob")[0])
				b.corrupt("x")
			},
			revisions{"kept": 2, "new": 4},
		},
		"the staged copy is missing": {
			func(b cutBucket) { b.files.appendMessages(4, newBatch("x", "new=0 lost=1 eob")[0]) },
			revisions{"kept": 2, "new": 4},
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newCutBucket(t, "")
			c.cut(b)

			s, _, stream := b.check()
			if len(stream.Damage) == 0 {
				t.Fatal("got no damage, want some")
			}

			must(0, s.Salvage("incident", stream))
			b.runAndCrash(func() { b.expectRevisions(c.wantAccepted) })
			b.run(func() { b.expectRevisions(c.wantAccepted) })
		})
	}
}

// A full disk leaves a part of a batch, first with the staged copy and after the next start without it.
func TestPartOfABatchOfJobsNeedsNoRepair(t *testing.T) {
	natstest.Scenario(t)
	b := newCutStream(t, "", wire.Cluster("shop").Stream(wire.Jobs))
	b.files.appendMessages(4, b.stage("x", "new=0 kept=2 commit")[0])

	for _, state := range []string{"with", "without"} {
		if _, _, stream := b.check(); len(stream.Damage)+len(stream.redo.messages) > 0 {
			t.Errorf("%s the staged copy: got the damage %v and %d writes, want none", state, stream.Damage, len(stream.redo.messages))
		}
		must(0, os.RemoveAll(b.files.resolve(b.stagedDir("x").dir)))
	}
}

// The last message of a transaction can expire before the others, and compaction then drops the record that has the commit.
func TestBatchWhoseCommitWasCompactedNeedsNoRepair(t *testing.T) {
	natstest.Scenario(t)
	b := newCutBucket(t, "")
	b.files.appendMessages(4, newBatch("x", "new=0 expired=0+ commit")[0])

	created := must(b.files.readConfig()).Created
	mark := Mark{Created: created, LastSeq: 5, End: b.store().FindEnd(b.config.Name)}
	must(0, b.store().WriteMarks(map[string]Mark{b.config.Name: mark}))
	must(0, b.files.advanceTo(3)) // This begins a block of tombstones.

	if _, _, stream := b.check(); len(stream.Damage)+len(stream.redo.messages) > 0 {
		t.Errorf("got the damage %v and %d writes, want none", stream.Damage, len(stream.redo.messages))
	}
}

func TestInterruptedCompletionIsRepeated(t *testing.T) {
	natstest.Scenario(t)
	for name, interrupt := range map[string]func(cutBucket){
		"before the block is renamed": func(b cutBucket) {
			must(b.files.createBlockKey(3))
			must(0, os.WriteFile(b.files.resolve(b.files.blockFile(3))+tempSuffix, []byte("torn"), 0o600))
		},
		"before the staged copy is deleted": func(b cutBucket) {
			staged := b.files.resolve(b.stagedDir("x").dir)
			kept := b.t.TempDir()
			must(0, os.CopyFS(kept, os.DirFS(staged)))

			_, _, stream := b.check()
			must(0, b.files.completeBatch(stream))
			must(0, os.CopyFS(staged, os.DirFS(kept)))
		},
	} {
		for _, key := range []string{"", "secret"} {
			t.Run(name+"/"+key, func(t *testing.T) {
				b := newCutBucket(t, key)
				b.stage("x", "lost=1 kept=2 eob")
				interrupt(b)
				b.run(func() { b.expectRevisions(revisions{"lost": 4, "kept": 5}) })
			})
		}
	}
}

func TestBatchIsCompletedBeforeTheKeyChanges(t *testing.T) {
	natstest.Scenario(t)
	for _, old := range []string{"", "secret"} {
		b := newCutBucket(t, old)
		b.stage("x", "lost=1 eob")
		b.oldKey = old
		b.key = "next"
		b.run(func() { b.expectRevisions(revisions{"lost": 4, "kept": 2}) })
	}
}

func TestCompletedValuesExpireOnTime(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		b := newCutBucket(t, "")
		b.stage("x", "kept=2 lost=1+ eob")

		time.Sleep(50 * time.Minute) // The machine is down.
		b.run(func() {
			b.expectRevisions(revisions{"kept": 4, "lost": 5})
			time.Sleep(11 * time.Minute) // The value expires.
			b.expectRevisions(revisions{"kept": 4})
		})
	})
}

// nats-server resumes a batch only after its last stored message, which can expire while the machine is down.
func TestTransactionIsCompletedAfterItsFirstValueHasExpired(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		b := newCutBucket(t, "")
		b.files.appendMessages(4, b.stage("x", "brief=0+ kept=2 eob")[0])

		time.Sleep(2 * time.Hour) // The machine is down.
		b.run(func() {
			time.Sleep(time.Minute) // The server removes the expired value.
			b.expectRevisions(revisions{"kept": 5})
		})
	})
}

func TestLaterReleasesOfTheServerKeepTheCompletion(t *testing.T) {
	natstest.Scenario(t)
	for support, want := range map[natsimpl.Support]int{natsimpl.Compatible: 1, natsimpl.Unknown: 0} {
		b := newCutBucket(t, "")
		b.stage("x", "lost=1 eob")
		b.support = support

		s, report, stream := b.check()
		must(0, s.Release(report))
		if isOff := len(report.Disabled) > 0; stream.RedoneWrites != want || isOff != (want == 0) {
			t.Errorf("support %d: got %d redone writes with %q off, want %d", support, stream.RedoneWrites, report.Disabled, want)
		}
	}
}
