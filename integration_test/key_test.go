package integration_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// The messages with keys of the scenarios: two kinds of one order.
type (
	placed struct {
		Order string
		N     int
	}
	paid struct {
		Order string
		N     int
	}
)

func (placed) Kind() string { return "order.placed" }
func (paid) Kind() string   { return "order.paid" }

// ledger notes what handlers do with messages of keys, and what is wrong.
type ledger struct {
	t    *testing.T
	work time.Duration
	fail func(order string, n, attempt int) error
	// rewinds is how often a key may go back to a finished message, to be redelivered in order from there.
	rewinds int

	mu     sync.Mutex
	runs   map[string]bool
	next   map[string]int
	fences map[string]uint64
	at     map[string]int // how many ended at each node
	tries  map[string]int // by order
	ended  int
}

func newLedger(t *testing.T) *ledger {
	return &ledger{t: t, runs: map[string]bool{}, next: map[string]int{}, fences: map[string]uint64{}, at: map[string]int{}, tries: map[string]int{}}
}

func (l *ledger) run(node, order string, n, attempt int, fence uint64) error {
	l.mu.Lock()
	if l.runs[order] {
		natstest.Violationf(l.t, "two messages of %s run at once", order)
	}
	if n < l.next[order] && l.rewinds > 0 {
		l.rewinds--
		l.ended -= l.next[order] - n
		l.next[order] = n
	}
	if n != l.next[order] {
		natstest.Violationf(l.t, "message %d of %s runs, and not %d", n, order, l.next[order])
	}
	if fence <= l.fences[order] {
		natstest.Violationf(l.t, "message %d of %s has fence %d after %d", n, order, fence, l.fences[order])
	}
	l.runs[order], l.fences[order] = true, fence
	l.tries[order]++
	l.mu.Unlock()
	if l.work > 0 {
		time.Sleep(l.work) // the work
	}
	var err error
	if l.fail != nil {
		err = l.fail(order, n, attempt)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.runs, order)
	if err == nil {
		l.next[order]++
		l.ended++
		l.at[node]++
	}
	return err
}

func (l *ledger) handle(n *cluster.Node) {
	opt := cluster.Retry(cluster.RetryPolicy{Min: 50 * time.Millisecond})
	cluster.Handle(n, func(_ context.Context, m *cluster.Msg[placed]) error {
		return l.run(n.ID(), m.Body.Order, m.Body.N, m.Attempt, m.Fence)
	}, opt)
	cluster.Handle(n, func(_ context.Context, m *cluster.Msg[paid]) error {
		return l.run(n.ID(), m.Body.Order, m.Body.N, m.Attempt, m.Fence)
	}, opt)
}

func (l *ledger) all() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.ended
}

// The only node leaves while it runs messages with keys, and comes back. Nothing crashed, so nothing runs twice.
func TestMessagesOfKeysRunOnceWhenAllNodesLeave(t *testing.T) {
	const orders, each = 10, 3
	w := newWorldAlone(t)
	l := newLedger(t) // it complains about what runs twice
	l.work = 700 * time.Millisecond
	n := w.join(t, "n", l.handle)
	for i := range each {
		for o := range orders {
			if err := n.Send(bounded(t), cluster.Key(fmt.Sprint("order-", o)), placed{fmt.Sprint("order-", o), i}); err != nil {
				t.Fatal(err)
			}
		}
	}
	natstest.Eventually(t, "the second ones begin", func() bool { return l.all() >= orders })
	if err := n.Leave(bounded(t)); err != nil {
		t.Fatal(err)
	}
	w.join(t, "n", l.handle)
	natstest.Eventually(t, "all are handled", func() bool { return l.all() == each*orders })
}

// The messages of a key are handled in order, one after the other, by whichever node has time. A message
// that fails holds up its key only.
func TestMessagesOfAKeyRunInOrder(t *testing.T) {
	const orders, each = 20, 20
	w := newWorld(t)
	l := newLedger(t)
	l.work = time.Millisecond
	l.fail = func(order string, n, attempt int) error {
		if n%7 == 3 && attempt == 1 {
			return errors.New("it fails once")
		}
		return nil
	}
	var all []*cluster.Node
	for i := range 3 {
		all = append(all, w.join(t, fmt.Sprint("n", i), l.handle))
	}
	sees(t, all[0], "all", online("n0", "n1", "n2"))
	var sending sync.WaitGroup
	for o := range orders {
		sending.Go(func() {
			order := fmt.Sprint("order-", o)
			for i := range each {
				var m cluster.Message = placed{order, i}
				if i%2 == 1 {
					m = paid{order, i}
				}
				if err := all[i%3].Send(bounded(t), cluster.Key(order), m); err != nil {
					t.Error(err)
				}
			}
		})
	}
	sending.Wait()
	natstest.Eventually(t, "all are handled", func() bool { return l.all() == orders*each })
	for _, n := range all {
		if l.at[n.ID()] == 0 {
			t.Errorf("%s does nothing: %v", n.ID(), l.at)
		}
	}
}

// A message that never succeeds becomes a dead letter, and those behind it go on. When it is sent again, it
// is the last one of its key.
func TestDeadLetterOfAKey(t *testing.T) {
	w := newWorld(t)
	heard := make(chan string, 10)
	var mended atomic.Bool
	n := w.join(t, "n", func(n *cluster.Node) {
		cluster.Handle(n, func(_ context.Context, m *cluster.Msg[placed]) error {
			if m.Body.N == 1 && !mended.Load() {
				heard <- fmt.Sprint("attempt ", m.Attempt)
				return errors.New("no luck")
			}
			heard <- fmt.Sprint(m.Body.Order, " ", m.Body.N)
			return nil
		}, cluster.Retry(cluster.RetryPolicy{Retries: 2, Min: 10 * time.Millisecond}))
	})
	if err := n.SendBatch(bounded(t), cluster.Key("a"), []cluster.Message{placed{"a", 1}, placed{"a", 2}}); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"attempt 1", "attempt 2", "attempt 3", "a 2"} {
		if got := receive(t, heard, want); got != want {
			natstest.Violationf(t, "%s instead of %s", got, want)
		}
	}
	mended.Store(true)
	for _, l := range deadLetters(t, n, "order.placed", 1) {
		if l.Attempts != 3 || l.Reason != "no luck" {
			t.Errorf("%+v", l)
		}
		if err := n.DeadLetters().Replay(bounded(t), l.Seq); err != nil {
			t.Error(err)
		}
	}
	if got := receive(t, heard, "the dead letter"); got != "a 1" {
		t.Error(got)
	}
}

// The kinds of a key may be handled by different nodes. The order is the same.
func TestKindsOfAKeyOnDifferentNodes(t *testing.T) {
	const each = 20
	w := newWorld(t)
	l := newLedger(t)
	a := w.join(t, "a", func(n *cluster.Node) {
		cluster.Handle(n, func(_ context.Context, m *cluster.Msg[placed]) error {
			return l.run("a", m.Body.Order, m.Body.N, m.Attempt, m.Fence)
		})
	})
	w.join(t, "b", func(n *cluster.Node) {
		cluster.Handle(n, func(_ context.Context, m *cluster.Msg[paid]) error {
			return l.run("b", m.Body.Order, m.Body.N, m.Attempt, m.Fence)
		})
	})
	sees(t, a, "b", online("b"))
	var all []cluster.Message
	for i := range each {
		all = append(all, placed{"x", 2 * i}, paid{"x", 2*i + 1})
	}
	if err := a.SendBatch(bounded(t), cluster.Key("x"), all); err != nil {
		t.Fatal(err)
	}
	natstest.Eventually(t, "all are handled", func() bool { return l.all() == 2*each })
}

// Messages with a key have the options of the others.
func TestOptionsOfMessagesWithAKey(t *testing.T) {
	w := newWorld(t)
	heard := make(chan string, 10)
	n := w.join(t, "n", func(n *cluster.Node) {
		cluster.Handle(n, func(_ context.Context, m *cluster.Msg[note]) error {
			heard <- m.Body.Text + " " + m.ID
			return nil
		})
	})
	key := cluster.Key("größer als 1 / x")
	send := func(text string, want error, opts ...cluster.SendOption) {
		t.Helper()
		if err := n.Send(bounded(t), key, note{text}, opts...); !errors.Is(err, want) {
			t.Errorf("%s: %v", text, err)
		}
	}
	begin := time.Now()
	send("cancelled", nil, cluster.After(time.Second), cluster.ID("1"))
	err := n.Cancel(bounded(t), "1")
	if took := time.Since(begin); took >= time.Second {
		natstest.SetupFailedf(t, "Cancel returned after %v, when the message was already due", took)
	}
	if err != nil {
		t.Fatalf("Cancel() = %v, want nil", err)
	}
	send("now", nil, cluster.ID("3"))
	send("later", nil, cluster.After(2*time.Second), cluster.ID("2"))
	send("again", cluster.ErrDuplicate, cluster.ID("3"))
	send("not stored", cluster.ErrNotDelivered, cluster.AtMostOnce())
	for _, want := range []string{"now 3", "later 2"} {
		if got := receive(t, heard, want); got != want {
			natstest.Violationf(t, "%s instead of %s", got, want)
		}
	}
	for _, bad := range []string{"", " a", "a\nb"} {
		if err := n.Send(bounded(t), cluster.Key(bad), note{}); !errors.Is(err, cluster.ErrNotDelivered) {
			t.Errorf("key %q: %v", bad, err)
		}
	}
}

// Other nodes may take over many times, as in deployments. No message is blamed for that, and each keeps the
// pause that its handler has asked for.
func TestHandoversHarmNoMessage(t *testing.T) {
	const orders = 16
	w := newWorld(t)
	l := newLedger(t)
	l.fail = func(order string, _, _ int) error {
		if order == "later" {
			return cluster.RetryAfter(time.Hour, errors.New("the partner is closed"))
		}
		return nil
	}
	n := w.join(t, "n", l.handle)
	if err := n.Send(bounded(t), cluster.Key("later"), placed{"later", 0}); err != nil {
		t.Fatal(err)
	}
	natstest.Eventually(t, "the first attempt", func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.tries["later"] == 1
	})
	time.Sleep(time.Second) // until the pause is written down. If a node takes over before, the attempt does not count
	kv, err := w.jetstream(t).KeyValue(bounded(t), "catga-locks_"+w.cluster)
	if err != nil {
		t.Fatal(err)
	}
	for range 10 {
		held := map[string]uint64{}
		natstest.Eventually(t, "the node hands out messages", func() bool {
			for p := range 8 {
				key := fmt.Sprintf("catga.keys.%d.0", p)
				if e, err := kv.Get(bounded(t), key); err == nil {
					held[key] = e.Revision()
				}
			}
			return len(held) == 8
		})
		time.Sleep(60 * time.Millisecond) // it writes its progress within 50 ms
		for key, revision := range held {
			_ = kv.Delete(bounded(t), key, jetstream.LastRevision(revision)) // it fails if the lock has moved by itself
		}
	}
	for i := range orders {
		if err := n.Send(bounded(t), cluster.Key(fmt.Sprint(i)), placed{fmt.Sprint(i), 0}); err != nil {
			t.Fatal(err)
		}
	}
	natstest.Eventually(t, "all are handled", func() bool { return l.all() == orders })
	noDeadLetters(t, n)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.tries["later"] != 1 {
		t.Errorf("a message that waits for an hour ran %d times", l.tries["later"])
	}
}

// The node that handles the next message of a key leaves. When someone deletes that message, the one after it runs.
func TestDeletedMessageOfAKey(t *testing.T) {
	w := newWorld(t)
	heard, release := make(chan int, 10), make(chan struct{})
	n := w.join(t, "n", func(n *cluster.Node) {
		cluster.Handle(n, func(_ context.Context, m *cluster.Msg[placed]) error {
			heard <- m.Body.N
			<-release
			return nil
		})
	})
	leaves := w.join(t, "leaves", func(n *cluster.Node) {
		cluster.Handle(n, func(context.Context, *cluster.Msg[paid]) error { return nil })
	})
	sees(t, n, "leaves", online("leaves"))
	for _, m := range []cluster.Message{placed{"a", 0}, paid{"a", 1}, placed{"a", 2}} {
		if err := n.Send(bounded(t), cluster.Key("a"), m); err != nil {
			t.Fatal(err)
		}
	}
	receive(t, heard, "the first message")
	if err := leaves.Leave(bounded(t)); err != nil {
		t.Fatal(err)
	}
	s, err := w.jetstream(t).Stream(bounded(t), "catga_"+w.cluster+"_KEYS")
	if err != nil {
		t.Fatal(err)
	}
	m, err := s.GetMsg(bounded(t), 1, jetstream.WithGetMsgSubject("catga."+w.cluster+".key.*"))
	for err == nil && m.Header.Get("Catga-Kind") != "order.paid" {
		m, err = s.GetMsg(bounded(t), m.Sequence+1, jetstream.WithGetMsgSubject("catga."+w.cluster+".key.*"))
	}
	if err != nil {
		t.Fatal(err)
	}
	close(release)
	select {
	case <-heard:
		t.Error("the last message runs before the one in the middle")
	case <-time.After(200 * time.Millisecond):
	}
	if err := s.DeleteMsg(bounded(t), m.Sequence); err != nil {
		t.Fatal(err)
	}
	if got := receive(t, heard, "the last message"); got != 2 {
		t.Error(got)
	}
}

// keyed returns how many messages with keys are stored.
func (w *world) keyed(t *testing.T) (n uint64) {
	t.Helper()
	s, err := w.jetstream(t).Stream(bounded(t), "catga_"+w.cluster+"_KEYS")
	if err != nil {
		t.Fatal(err)
	}
	i, err := s.Info(bounded(t), jetstream.WithSubjectFilter("catga."+w.cluster+".key.>"))
	if err != nil {
		t.Fatal(err)
	}
	for _, count := range i.State.Subjects {
		n += count
	}
	return n
}

// NATS has lost everything that it had in memory. New messages are handled.
func TestKeysAfterNATSHasLostItsData(t *testing.T) {
	const each = 20
	w := newWorldAlone(t)
	l := newLedger(t)
	n := w.join(t, "n", l.handle)
	for i := range 2 * each {
		if i == each {
			natstest.Eventually(t, "all are handled", func() bool { return l.all() == each })
			natstest.Eventually(t, "NATS knows that, too", func() bool { return w.keyed(t) == 0 })
			w.stop(t)
			w.start(t)
		}
		if err := n.Send(bounded(t), cluster.Key("a"), placed{"a", i}); err != nil {
			t.Fatal(err)
		}
	}
	natstest.Eventually(t, "all are handled", func() bool { return l.all() == 2*each })
}

// Each time that another node hands out the messages with keys, their fences grow by a lot. They still grow
// after NATS has lost what it knew of them.
func TestFencesOfKeysGrowAfterNATSHasLostItsData(t *testing.T) {
	w := newWorldAlone(t)
	fences := make(chan uint64, 10)
	register := func(n *cluster.Node) {
		cluster.Handle(n, func(_ context.Context, m *cluster.Msg[placed]) error {
			fences <- m.Fence
			return nil
		})
	}
	n := w.join(t, "n", register)
	last := map[string]uint64{}
	send := func(when string) {
		for key := range strings.SplitSeq("abcdefgh", "") {
			if err := n.Send(bounded(t), cluster.Key(key), placed{}); err != nil {
				t.Fatal(err)
			}
			fence := receive(t, fences, "the message")
			if fence <= last[key] {
				natstest.Violationf(t, "%s, the fence of %s falls by %d", when, key, last[key]-fence)
			}
			last[key] = fence
		}
	}
	for i := range 4 {
		other := w.join(t, fmt.Sprint("other-", i), register)
		send("with another node")
		if err := other.Leave(bounded(t)); err != nil {
			t.Fatal(err)
		}
		send("without it")
	}
	w.stop(t)
	w.start(t)
	send("after that")
}

// A handler gives up while its node leaves. Its message is a dead letter and does not run again.
func TestDeadLetterOfANodeThatLeaves(t *testing.T) {
	w := newWorld(t)
	began, release := make(chan string, 10), make(chan struct{})
	register := func(n *cluster.Node) {
		cluster.Handle(n, func(context.Context, *cluster.Msg[placed]) error {
			began <- n.ID()
			<-release
			return cluster.Permanent(errors.New("no luck"))
		})
	}
	n := w.join(t, "n", register)
	if err := n.Send(bounded(t), cluster.Key("a"), placed{}); err != nil {
		t.Fatal(err)
	}
	receive(t, began, "the handler")
	other := w.join(t, "other", register)
	left := make(chan error, 1)
	go func() { left <- n.Leave(bounded(t)) }()
	natstest.Eventually(t, "it leaves", func() bool { return errors.Is(n.Check(t.Context()), cluster.ErrLeaving) })
	time.Sleep(200 * time.Millisecond) // everything else of the node has ended
	close(release)
	if err := receive(t, left, "the end"); err != nil {
		t.Error(err)
	}
	deadLetters(t, other, "order.placed", 1)
	if len(began) > 0 {
		natstest.Violationf(t, "the message runs again")
	}
}
