package keys

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/routing/internal/dispatch"
	"github.com/catga/catga-go/routing/internal/handler"
	"github.com/catga/catga-go/routing/internal/members"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

// A dispatcher reads messages 1 to 9, whose keys are a, b, c, a, b, c and so on. The one before it has left something.
func TestEstate(t *testing.T) {
	set := func(seqs ...uint64) map[uint64]bool {
		all := map[uint64]bool{}
		for _, seq := range seqs {
			all[seq] = true
		}
		return all
	}
	for name, c := range map[string]struct {
		read    uint64
		open    []uint64
		done    map[uint64]bool
		runs    []uint64
		crashes map[uint64]int
		cursor  uint64   // where it begins to read
		began   uint64   // from where on messages can begin
		wait    []uint64 // what is not done
	}{
		"nothing":                        {wait: []uint64{1, 2, 3, 4, 5, 6, 7, 8, 9}},
		"all are done":                   {read: 9, cursor: 9, began: 9},
		"some are open":                  {read: 6, open: []uint64{2, 5}, cursor: 1, began: 6, wait: []uint64{2, 5, 7, 8, 9}},
		"one was done later":             {read: 6, open: []uint64{2, 5}, done: set(2), cursor: 1, began: 6, wait: []uint64{5, 7, 8, 9}},
		"one runs":                       {read: 6, open: []uint64{2, 5}, runs: []uint64{2}, cursor: 1, began: 6, wait: []uint64{2, 5, 7, 8, 9}},
		"a run that is not written down": {read: 3, runs: []uint64{7}, cursor: 3, began: 7, wait: []uint64{5, 6, 7, 8, 9}},
		"what is done is not written":    {read: 3, done: set(4, 7, 8), cursor: 3, began: 8, wait: []uint64{6, 9}},
		"a crash is not written":         {read: 3, crashes: map[uint64]int{8: 1}, cursor: 3, began: 8, wait: []uint64{4, 6, 7, 8, 9}},
	} {
		e := recoveredState{
			previous: checkpoint{Read: c.read, Open: encodeDeltas(c.open)}, done: c.done, crashes: c.crashes,
			runs: map[uint64]*pendingRun{},
		}
		for _, seq := range c.runs {
			e.runs[seq] = &pendingRun{}
		}
		d := ofKeys(&dispatcher{recoveredState: e})
		d.cursor = d.initPositions()
		if d.cursor != c.cursor || d.lastStarted != c.began {
			t.Errorf("%s: begins to read after %d, and messages begin from %d on", name, d.cursor, d.lastStarted)
		}
		for seq := uint64(1); seq <= 9; seq++ {
			d.addMessage(read.Message{Seq: seq, Header: map[string][]string{msgstore.HeaderKey: {string("cab"[seq%3])}, msgstore.HeaderKind: {"k"}}})
		}
		var wait []uint64
		for _, m := range d.queues.unfinished() {
			wait = append(wait, m.seq)
		}
		if !slices.Equal(wait, c.wait) {
			t.Errorf("%s: %v wait, want %v", name, wait, c.wait)
		}
	}
}

// What the answer of a node means for a message.
func TestEnd(t *testing.T) {
	const long = time.Hour
	for name, c := range map[string]struct {
		answer  runResult
		err     error
		want    message // its failures and crashes, and whether it is done
		pauses  bool    // before it begins again
		fails   error
		missing bool // no node handles the kind
	}{
		"done":                    {answer: runResult{Is: statusDone}, want: message{done: true}},
		"failed":                  {answer: runResult{Is: statusFailed, Pause: long.Milliseconds()}, want: message{failures: 1}, pauses: true},
		"no node has room":        {answer: runResult{Is: statusRefused}, pauses: true},
		"its node was closed":     {answer: runResult{Is: statusStopped}},
		"its node is gone":        {err: outcome.ErrUnknown, want: message{crashes: 1}},
		"it did not arrive":       {err: outcome.NotDelivered(outcome.ErrNoMember), pauses: true},
		"no node handles it":      {err: outcome.NotDelivered(outcome.ErrNoHandler), pauses: true, missing: true},
		"another node dispatches": {answer: runResult{Is: statusSuperseded}, fails: dispatch.ErrSuperseded},
	} {
		d := dispatcher{}
		d.queues.add(&message{seq: 1, key: "a", kind: "k"})
		m := d.queues.startNext(time.Now())
		if err := d.recordResult(m, c.answer, c.err); !errors.Is(err, c.fails) {
			t.Errorf("%s: %v", name, err)
		}
		if m.done != c.want.done || m.failures != c.want.failures || m.crashes != c.want.crashes {
			t.Errorf("%s: %+v", name, m)
		}
		if c.fails != nil || m.done {
			continue
		}
		if again := d.queues.startNext(time.Now()) != nil; again == c.pauses {
			t.Errorf("%s: it begins again at once: %v", name, again)
		}
		if missing := !d.queues.forKind("k").unhandledSince.IsZero(); missing != c.missing {
			t.Errorf("%s: no node handles the kind: %v", name, missing)
		}
	}
}

// A message fails for weeks, and now and then its node is killed. That does not make it a dead letter.
func TestCrashesBetweenFailures(t *testing.T) {
	d := dispatcher{}
	d.queues.add(&message{seq: 1, key: "a", kind: "k"})
	for day := range 10 {
		for _, c := range []struct {
			answer runResult
			err    error
		}{{runResult{Is: statusFailed}, nil}, {runResult{}, outcome.ErrUnknown}} {
			d.queues.tick(time.Now().Add(time.Hour))
			m := d.queues.startNext(time.Now())
			if m.crashes > 1 {
				t.Fatalf("%d crashes in a row on day %d", m.crashes, day)
			}
			if err := d.recordResult(m, c.answer, c.err); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// A node has got messages 1 to 4 of a key at once.
func TestEndOfMany(t *testing.T) {
	late := &pendingRun{}
	for name, c := range map[string]struct {
		answer runResult
		err    error
		done   int
		next   message // what is known of the next one
	}{
		"only the first has run": {answer: runResult{Is: statusDone}, done: 1},
		"all are done":           {answer: runResult{Is: statusDone, Seq: 4}, done: 4},
		"two are done in time":   {answer: runResult{Is: statusDone, Seq: 2}, done: 2},
		"one fails":              {answer: runResult{Is: statusFailed, Seq: 3}, done: 2, next: message{failures: 1}},
		"one takes long":         {answer: runResult{Is: statusRunning, Seq: 3, pending: late}, done: 2, next: message{pending: late}},
		"their node is gone":     {err: outcome.ErrUnknown, next: message{crashes: 1}},
	} {
		d := dispatcher{}
		for seq := range uint64(4) {
			d.queues.add(&message{seq: seq + 1, key: "a", kind: "k"})
			d.queues.tick(time.Now())
		}
		m := d.queues.startNext(time.Now())
		d.queues.extendBatch(m)
		if err := d.recordResult(m, c.answer, c.err); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		open := d.queues.unfinished()
		if len(open) != 4-c.done || d.queues.size != len(open) {
			t.Errorf("%s: %d are open", name, len(open))
		}
		for i, m := range open {
			if i > 0 && c.err == nil {
				c.next = message{}
			}
			if m.failures != c.next.failures || m.crashes != c.next.crashes || m.pending != c.next.pending {
				t.Errorf("%s: %+v", name, m)
			}
		}
		if m := d.queues.startNext(time.Now()); m != nil && m.seq != open[0].seq {
			t.Errorf("%s: %d begins", name, m.seq)
		}
	}
}

// ledger complains if messages of a key run in the wrong order, at once or twice. Their ids are the key and a number.
type ledger struct {
	t    *testing.T
	mu   sync.Mutex
	runs map[string]bool // by key
	next map[string]int  // by key
	all  int
}

func (l *ledger) run(_ context.Context, m *handler.Message) error {
	l.mu.Lock()
	if l.runs == nil {
		l.runs, l.next = map[string]bool{}, map[string]int{}
	}
	if want := fmt.Sprint(m.Key, "/", l.next[m.Key]); m.ID != want || l.runs[m.Key] {
		l.t.Errorf("%s runs and not %s, another one at the same time: %v", m.ID, want, l.runs[m.Key])
	}
	l.runs[m.Key] = true
	l.mu.Unlock()
	time.Sleep(time.Millisecond) // stands in for work, so that runs could overlap
	l.mu.Lock()
	defer l.mu.Unlock()
	l.runs[m.Key] = false
	l.next[m.Key]++
	l.all++
	return nil
}

func (l *ledger) done() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.all
}

// While messages are sent, nodes come and go, and with them the dispatchers. All messages run once and in order.
func TestTakeover(t *testing.T) {
	const each = 30
	l := newLab(t)
	ran := ledger{t: t}
	sender := l.join(t, "n0", ran.run)
	var all sync.WaitGroup
	keys := slices.Concat(keysOf(0, 3), keysOf(5, 3))
	for _, key := range keys {
		all.Go(func() {
			for i := range each {
				sender.send(t, key, fmt.Sprint(key, "/", i))
			}
		})
	}
	for i := 1; i <= 4; i++ {
		n := l.join(t, l.next(5), ran.run)
		natstest.Eventually(t, "it dispatches", func() bool { return n.dispatchers[5].Load() != nil })
		if i%2 == 0 {
			n.end(members.Leaving)
			n.Close()
			if err := errors.Join(n.server.Drain(t.Context()), n.server.Unsubscribe(t.Context())); err != nil {
				t.Error(err)
			}
			if err := n.FlushCheckpoints(t.Context()); err != nil {
				t.Error(err)
			}
			n.end(members.Left)
		}
	}
	all.Wait()
	natstest.Eventually(t, "all have run", func() bool { return ran.done() == each*len(keys) })
}

// Only the node that hands out a message gets its headers.
func TestHeadersGoToOneNode(t *testing.T) {
	l := newLab(t)
	handle := func(context.Context, *handler.Message) error { return nil }
	nodes := []*node{l.join(t, "a", handle), l.join(t, l.next(5), handle)}
	for partition := range msgstore.Partitions {
		natstest.Eventually(t, "one node gets them", func() bool {
			subs, err := l.Server.Subsz(&server.SubszOptions{Subscriptions: true, Test: fmt.Sprint("catga.test.keyed.", partition)})
			if err != nil {
				t.Fatal(err)
			}
			dispatchers := 0
			for _, n := range nodes {
				if n.dispatchers[partition].Load() != nil {
					dispatchers++
				}
			}
			return dispatchers == 1 && subs.Total == 1
		})
	}
}

// The node that dispatches crashes while it runs a message. Another one runs that again, and then the next one of the
// key. Nothing else runs twice.
func TestCrashOfTheDispatcher(t *testing.T) {
	l := newLab(t)
	ran := ledger{t: t}
	a := l.join(t, "a", ran.run)
	begun := make(chan string, 1)
	b := l.join(t, l.next(5), func(ctx context.Context, m *handler.Message) error {
		begun <- m.ID
		<-ctx.Done()
		return ctx.Err()
	})
	natstest.Eventually(t, "it dispatches", func() bool { return b.dispatchers[5].Load() != nil })
	keys := keysOf(5, 2)
	a.runner.Pause() // so that b runs the first one itself
	a.send(t, keys[0], keys[0]+"/0")
	a.send(t, keys[0], keys[0]+"/1")
	if id := receive(t, begun); id != keys[0]+"/0" {
		t.Fatal(id)
	}
	a.runner.Resume()
	b.kill()
	natstest.Eventually(t, "both have run", func() bool { return ran.done() == 2 })
}

// A node is closed while it runs a message. It gives the message back, and another node runs it: that is neither a
// failure nor a crash.
func TestGiveBack(t *testing.T) {
	l := newLab(t)
	attempts := make(chan int, 1)
	a := l.join(t, "a", func(_ context.Context, m *handler.Message) error {
		attempts <- m.Attempt
		return nil
	})
	begun := make(chan int, 1)
	b := l.join(t, "b", func(ctx context.Context, m *handler.Message) error {
		begun <- m.Attempt
		<-ctx.Done()
		return ctx.Err()
	})
	a.runner.Pause()
	a.send(t, "x", "1")
	receive(t, begun)
	a.runner.Resume()
	b.end(members.Leaving)
	b.Close()
	b.server.Close()
	b.end(members.Left)
	if n := receive(t, attempts); n != 1 {
		t.Errorf("attempt %d", n)
	}
}

// The handler of a message has failed for days. Then its only node stops for some hours.
func TestOldMessageWaitsForItsNode(t *testing.T) {
	l := newLab(t)
	n := l.join(t, "n", func(context.Context, *handler.Message) error { return nil })
	key := keysOf(3, 1)[0]
	header := nats.Header{msgstore.HeaderKey: {key}, msgstore.HeaderKind: {"gone"}}
	if err := n.Queue.Send(t.Context(), msgstore.Message{To: msgstore.Key(key), Kind: "gone", Header: header}); err != nil {
		t.Fatal(err)
	}
	stored, ok, err := read.Get(t.Context(), n.nc, n.stream, read.Query{LastBySubj: n.names.Absolute("key.3")})
	if err != nil || !ok {
		t.Fatal(ok, err)
	}
	l.set(members.Member{ID: "gone", Token: "gone", Kinds: []string{"gone"}, Mail: "wait", State: members.Left})
	d := ofKeys(&dispatcher{Keys: n.Keys, partition: 3, term: term{t.Context(), 1}, ctx: t.Context(), loop: dispatch.NewLoop(t.Context(), 0)})
	d.queues.add(&message{seq: stored.Seq, key: key, kind: "gone", stored: time.Now().Add(-73 * time.Hour)})
	d.queues.forKind("gone").unhandledSince = time.Now().Add(-5 * time.Hour)
	d.assignReady()
	if err := (<-d.loop.Results())(); err != nil {
		t.Fatal(err)
	}
	if len(d.queues.unfinished()) != 1 {
		t.Error("it is a dead letter")
	}
}

// A message waits for a retry. If its partition has a new dispatcher again and again, the pause does not begin anew.
func TestPauseWhileDispatchersChange(t *testing.T) {
	l := newLab(t)
	n := l.join(t, "n", func(context.Context, *handler.Message) error { return nil })
	n.Close()
	old, revision, err := n.progressOf(t, 3)
	if err != nil {
		t.Fatal(err)
	}
	old.Read, old.Open, old.Tries = 1, encodeDeltas([]uint64{1}), map[int]retryState{0: {1, 0, 10_000}}
	next := func(fence uint64) *dispatcher {
		return ofKeys(&dispatcher{
			Keys: n.Keys, partition: 3, term: term{t.Context(), fence}, ctx: t.Context(),
			done: map[uint64]bool{}, runs: map[uint64]*pendingRun{},
		})
	}
	if _, err := next(old.Term).saveCheckpoint(t.Context(), old, revision); err != nil {
		t.Fatal(err)
	}
	begin := time.Now()
	for i := range uint64(2) {
		time.Sleep(2 * time.Second) // part of the backoff elapses before each takeover
		d := next(old.Term + 1 + i)
		if err := d.takeOver(); err != nil { // and it ends before it has read the message
			t.Fatal(err)
		}
		if pause := d.open[1].retryAt(d.loadedAt).Sub(begin).Round(time.Second); pause != 10*time.Second {
			t.Errorf("the retry comes %v after the failure", pause)
		}
	}
}

func TestTakeoverKeepsOnlyASnoozeThatIsNewerThanTheCheckpoint(t *testing.T) {
	for name, c := range map[string]struct {
		sinceCheckpoint time.Duration
		wantDelay       bool
	}{
		"after the checkpoint":          {time.Second, true},
		"ended by an operator since it": {-time.Second, false},
	} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				n := newLab(t).join(t, "n", func(context.Context, *handler.Message) error { return nil })
				time.Sleep(time.Second) // The dispatchers claim their partitions.
				n.Close()
				old, revision, err := n.progressOf(t, 3)
				if err != nil {
					t.Fatal(err)
				}

				d := ofKeys(&dispatcher{
					Keys: n.Keys, partition: 3, term: term{t.Context(), old.Term + 1}, ctx: t.Context(),
					done: map[uint64]bool{}, runs: map[uint64]*pendingRun{},
				})
				if _, err := d.saveCheckpoint(t.Context(), old, revision); err != nil {
					t.Fatal(err)
				}
				snoozed := runResult{Is: statusFailed, Snoozed: true, Pause: time.Hour.Milliseconds()}
				n.worker.partitions[3].finished = []finishedRun{{seq: 7, at: time.Now().Add(c.sinceCheckpoint), runResult: snoozed}}
				time.Sleep(2 * time.Second) // The partition moves.

				if err := d.takeOver(); err != nil {
					t.Fatal(err)
				}
				due := d.latestTries(7, retryState{}).retryAt(d.loadedAt)
				if isDelayed := time.Until(due) > 59*time.Minute; isDelayed != c.wantDelay {
					t.Errorf("the message is due at %v, want a delay: %t", due, c.wantDelay)
				}
			})
		})
	}
}

func TestReportDoesNotFinishALaterMessageWithTheSameSequence(t *testing.T) {
	const stored = 1000
	for name, c := range map[string]struct {
		newest, stored int64
		want           bool
	}{
		"the same message": {stored, stored, true},
		"a later message":  {stored, stored + 1, false},
		"an unknown time":  {0, stored + 1, true},
	} {
		d := &dispatcher{done: map[uint64]bool{}, storedBy: map[uint64]int64{}}
		if err := d.applyReport("worker", workerReport{Done: encodeDeltas([]uint64{7}), Newest: c.newest}); err != nil {
			t.Fatal(err)
		}
		if d.forgetIfReused(7, c.stored); d.done[7] != c.want {
			t.Errorf("%s: done is %t", name, d.done[7])
		}
	}
}
