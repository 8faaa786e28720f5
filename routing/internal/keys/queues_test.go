package keys

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
)

// unfinished returns the unfinished messages in stream order.
func (l *keyQueues) unfinished() (all []*message) {
	for _, m := range l.keys {
		all = append(all, m)
		for _, q := range m.rest {
			all = append(all, &message{seq: q.seq, key: m.key, crashes: int(q.crashes)})
		}
	}
	slices.SortFunc(all, func(a, b *message) int { return cmp.Compare(a.seq, b.seq) })
	return all
}

// If a message runs, or is done, the ones of its key before it are done: they had to end first.
func TestLaterMessageRuns(t *testing.T) {
	var l keyQueues
	now := time.Unix(0, 0)
	l.add(&message{seq: 1, key: "a"})
	l.add(&message{seq: 2, key: "b"})
	l.dropKey("a")
	l.add(&message{seq: 3, key: "a"})
	for _, want := range []uint64{2, 3} {
		if m := l.startNext(now); m == nil || m.seq != want {
			t.Errorf("%+v begins, not %d", m, want)
		}
		l.tick(now)
	}
	if m := l.startNext(now); m != nil {
		t.Errorf("%+v begins", m)
	}
	if open := l.unfinished(); len(open) != 2 || l.size != 2 {
		t.Errorf("%d are open", len(open))
	}
}

// A node gets the messages of a key together if it can run them one after the other.
func TestFollow(t *testing.T) {
	for name, c := range map[string]struct {
		line []message
		want int // messages behind the first one
	}{
		"alone":                          {line: []message{{}}},
		"all":                            {line: []message{{failures: 1}, {}, {}}, want: 2},
		"another kind":                   {line: []message{{}, {}, {kind: "other"}, {}}, want: 1},
		"the first one crashed its node": {line: []message{{crashes: 1}, {}}},
		"a later one did":                {line: []message{{}, {}, {crashes: 1}}, want: 1},
		"the first one runs already":     {line: []message{{pending: &pendingRun{}}, {}}},
		"many":                           {line: make([]message, 100), want: maxBatchSize - 1},
	} {
		var l keyQueues
		for _, m := range c.line {
			l.add(&m)
		}
		now := time.Unix(0, 0)
		if m := l.startNext(now); len(l.extendBatch(m)) != 0 {
			t.Errorf("%s: some follow at once: they are suspect if the node crashes", name)
		}
		for range maxBatchSize {
			l.tick(now)
		}
		if got := l.extendBatch(l.keys[""]); len(got) != c.want {
			t.Errorf("%s: %d follow, want %d", name, len(got), c.want)
		}
	}
}

// Nodes that have no room for a kind are not asked again and again, and other kinds do not wait for them.
func TestBusyKind(t *testing.T) {
	const room, waiting = 10, 5000
	var l keyQueues
	now := time.Unix(0, 0)
	for i := range waiting {
		l.add(&message{seq: uint64(i + 1), key: fmt.Sprint(i), kind: "slow"})
	}
	l.add(&message{seq: waiting + 1, key: "x", kind: "fast"})
	running, refused, fast := 0, 0, false
	for range 200 { // 10 s in which nothing ends
		for m := l.startNext(now); m != nil; m = l.startNext(now) {
			switch {
			case m.kind == "fast":
				fast = true
			case running < room:
				running++
			default:
				refused++
				l.requeueRefused(m, now.Add(retryDelay))
			}
		}
		now = now.Add(tickInterval)
		l.tick(now)
	}
	if running != room || !fast || refused > 3*200 {
		t.Errorf("%d run, %d were refused, the other kind: %v", running, refused, fast)
	}
}

func TestProgress(t *testing.T) {
	now := time.Unix(1_797_539_555, 0)
	var l keyQueues
	l.add(&message{seq: 1_797_539_555_257_953, key: "a"})
	l.add(&message{seq: 1_797_539_555_257_954, key: "b", failures: 2, retryAt: now.Add(1500 * time.Millisecond)})
	l.add(&message{seq: 1_797_539_555_257_999, key: "a", crashes: 1})
	p := decodeJSON[checkpoint](encodeJSON(l.snapshot(now, maxListed, maxCheckpointBytes)))
	want := map[int]uint64{0: 1_797_539_555_257_953, 1: 1_797_539_555_257_954, 2: 1_797_539_555_257_999}
	for i, seq := range p.Open.all {
		if want[i] != seq {
			t.Errorf("%d: %d", i, seq)
		}
	}
	if len(p.Open) != 3 || p.Tries[0] != (retryState{}) || p.Tries[1] != (retryState{2, 0, 1500}) || p.Tries[2] != (retryState{0, 1, 0}) {
		t.Errorf("%+v", p)
	}
	if !p.Tries[0].retryAt(now).IsZero() || !p.Tries[1].retryAt(now).Equal(now.Add(1500*time.Millisecond)) {
		t.Errorf("%v", p.Tries)
	}
}

func FuzzOrder(f *testing.F) {
	f.Add([]byte(`{"p":3,"term":1797539555257,"seq":1797539555257953,"fence":1797539555257954}`))
	f.Add([]byte(`[]`))
	f.Fuzz(func(t *testing.T, data []byte) {
		o := decodeJSON[assignment](data)
		if again := decodeJSON[assignment](encodeJSON(o)); !bytes.Equal(encodeJSON(again), encodeJSON(o)) {
			t.Errorf("%+v is read as %+v", o, again)
		}
		for range decodeJSON[workerReport](data).Done.all {
			break
		}
	})
}

// Many keys wait for the retry of tomorrow. NATS takes messages of 1 MiB.
func TestProgressOfManyRetries(t *testing.T) {
	natstest.Heavy(t)
	now := time.Unix(1_797_539_555, 0)
	for _, keys := range []int{maxListed, 3 * maxListed} {
		var l keyQueues
		for i := range keys {
			seq := 1_797_539 + 100*uint64(i) // other partitions store messages in between
			l.add(&message{seq: seq, key: fmt.Sprint(i), failures: 12, retryAt: now.Add(24 * time.Hour)})
		}
		p := l.snapshot(now, maxListed, maxCheckpointBytes)
		if size, covered := len(encodeJSON(p)), len(p.Open)+len(p.Marks.Keys); size > 1000<<10 || covered < maxListed {
			t.Errorf("the checkpoint of %d keys has %d bytes and covers %d", keys, size, covered)
		}
	}
}

func TestCheckpointFollowsMaxPayload(t *testing.T) {
	now := time.Unix(1_797_539_555, 0)
	var l keyQueues
	for i := range 10_000 {
		l.add(&message{seq: 1_797_539 + 100*uint64(i), key: fmt.Sprint(i), failures: 12, retryAt: now.Add(24 * time.Hour)})
	}
	for _, maxBytes := range []int{8 << 10, 62 << 10} {
		p := fitSnapshot(maxBytes, func(limit int) checkpoint { return l.snapshot(now, limit, maxBytes) })
		if size := len(encodeJSON(p)); size > maxBytes || size < maxBytes/2 {
			t.Errorf("with a limit of %d, the checkpoint has %d bytes", maxBytes, size)
		}
	}
}
