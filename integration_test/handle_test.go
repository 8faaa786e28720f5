package integration_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

func TestFailedMessageIsRetriedAndThenADeadLetter(t *testing.T) {
	w := newWorld(t)
	attempts := make(chan int, 100)
	var mended atomic.Bool
	n := w.join(t, "n", func(n *cluster.Node) {
		cluster.Handle(n, func(_ context.Context, m *cluster.Msg[note]) error {
			attempts <- m.Attempt
			switch {
			case mended.Load():
				return nil
			case m.Body.Text == "permanent":
				return cluster.Permanent(errors.New("never"))
			case m.Body.Text == "panic":
				panic("oh no")
			case m.Attempt == 1:
				return cluster.RetryAfter(time.Millisecond, errors.New("busy"))
			}
			return errors.New("no luck")
		}, cluster.Retry(cluster.RetryPolicy{Retries: 2, Min: 10 * time.Millisecond}))
	})
	other := w.join(t, "other", nil)
	letters := map[string]cluster.DeadLetter{}
	for i, c := range []struct {
		text, reason string
		attempts     int
	}{
		{"again", "no luck", 3},
		{"permanent", "never", 1},
		{"panic", "oh no", 3},
	} {
		if err := n.Send(bounded(t), cluster.Any(), note{c.text}); err != nil {
			t.Fatal(err)
		}
		for want := 1; want <= c.attempts; want++ {
			if got := receive(t, attempts, "an attempt"); got != want {
				t.Fatalf("%s: attempt %d, want %d", c.text, got, want)
			}
		}
		// Any node can read the dead letters.
		d := deadLetters(t, other, "test.note", i+1)[i]
		if d.Attempts != c.attempts || !strings.Contains(d.Reason, c.reason) || d.Node != "n" || d.Kind != "test.note" || !strings.Contains(string(d.Message.Data), c.text) {
			t.Errorf("%s: %+v", c.text, d)
		}
		letters[c.text] = d
	}
	if stack := letters["panic"].Stack; !strings.Contains(stack, "handle_test.go") {
		t.Errorf("the stack of the panic is %q", stack)
	}
	// A body that does not decode never reaches the handler.
	if err := n.Send(bounded(t), cluster.Any(), cluster.Raw{Name: "test.note", Data: []byte(`{"Text":`)}); err != nil {
		t.Fatal(err)
	}
	if d := deadLetters(t, other, "test.note", 4)[3]; string(d.Message.Data) != `{"Text":` {
		t.Errorf("%+v", d)
	}
	if len(attempts) > 0 {
		t.Errorf("attempt %d after the end", <-attempts)
	}

	// Replay sends a dead letter again, Drop deletes it.
	mended.Store(true)
	if err := other.DeadLetters().Replay(bounded(t), letters["panic"].Seq); err != nil {
		t.Fatal(err)
	}
	receive(t, attempts, "the replayed message")
	for _, d := range deadLetters(t, other, "test.note", 3) {
		if err := other.DeadLetters().Drop(bounded(t), d.Seq); err != nil {
			t.Fatal(err)
		}
	}
	noDeadLetters(t, n)
	if err := other.DeadLetters().Drop(bounded(t), letters["again"].Seq); !errors.Is(err, cluster.ErrNoDeadLetter) {
		t.Error("dropped twice:", err)
	}
}

// A handler sees which attempt is the last one, whatever the target of a stored message is. A call has none.
func TestLastAttempt(t *testing.T) {
	w := newWorld(t)
	attempts := make(chan string, 100)
	n := w.join(t, "n", func(n *cluster.Node) {
		cluster.HandleCall(n, func(_ context.Context, m *cluster.Msg[echo]) (echoed, error) {
			attempts <- fmt.Sprint(m.Attempt, " ", m.Last)
			return echoed{}, errors.New("no luck")
		}, cluster.Retry(cluster.RetryPolicy{Retries: 1, Min: 10 * time.Millisecond}))
	})
	for what, to := range map[string]cluster.Target{
		"any": cluster.Any(), "chosen": cluster.Any(cluster.Where("!canary")), "one": cluster.To("n"), "all": cluster.All(), "key": cluster.Key("k"),
	} {
		if err := n.Send(bounded(t), to, echo{what}); err != nil {
			t.Fatal(err)
		}
		for _, want := range []string{"1 false", "2 true"} {
			if got := receive(t, attempts, what); got != want {
				t.Errorf("%s: attempt %s, want %s", what, got, want)
			}
		}
	}
	if _, err := cluster.Call(bounded(t), n, cluster.To("n"), echo{"call"}); err == nil {
		t.Error("the call has not failed")
	}
	if got := receive(t, attempts, "the call"); got != "1 false" {
		t.Errorf("call: attempt %s", got)
	}
}

// A message that no handler ran has no attempts, with and without a key. The node counts both dead letters.
func TestDeadLetterWithoutAnAttempt(t *testing.T) {
	w := newWorld(t)
	n := w.join(t, "n", notes(make(chan received, 10)))
	for _, subject := range []string{"work.test.note", "key.1"} {
		m := nats.NewMsg("catga." + w.cluster + "." + subject)
		m.Header = nats.Header{"Catga-Version": {"9"}, "Catga-Key": {"k"}, "Catga-Kind": {"test.note"}}
		if _, err := w.jetstream(t).PublishMsg(bounded(t), m); err != nil {
			t.Fatal(err)
		}
	}
	for _, l := range deadLetters(t, n, "test.note", 2) {
		if l.Attempts != 0 || !strings.Contains(l.Reason, "newer version") {
			t.Errorf("%+v", l)
		}
	}
	natstest.Eventually(t, "both are counted", func() bool { return n.Stats()[0].Dead == 2 })
}

// TestMessageThatKillsProcesses: it ends as a dead letter, and the next process lives. Those that ran beside it may
// become dead letters, too, but not all that wait.
func TestMessageThatKillsProcesses(t *testing.T) {
	t.Run("any", func(t *testing.T) { killProcesses(t, func(int) cluster.Target { return cluster.Any() }) })
	t.Run("key", func(t *testing.T) { killProcesses(t, func(i int) cluster.Target { return cluster.Key(fmt.Sprint(i)) }) })
}

func killProcesses(t *testing.T, to func(i int) cluster.Target) {
	w := newWorld(t)
	sender := w.join(t, "sender", nil)
	p := w.spawn(t, "p", "test.poison")
	sees(t, sender, "p", online("p"))
	for i := range 601 {
		if err := sender.Send(bounded(t), to(i), poison{Harmless: i != 300}); err != nil {
			t.Fatal(err)
		}
	}
	const most = 10 // it may run 8 times; a crash can hide what the process has said
	deaths := 0
	for len(list(t, sender, "test.poison")) == 0 {
		select {
		case <-p.Done(): // someone restarts it
			if deaths++; deaths > most {
				t.Fatalf("the message has killed %d processes", deaths)
			}
			p = w.spawn(t, "p", "test.poison")
		case <-time.After(50 * time.Millisecond):
		case <-t.Context().Done():
			t.Fatal("the test ends")
		}
	}
	t.Logf("the message has killed %d processes", deaths)
	if deaths < 2 {
		t.Errorf("it became a dead letter after %d crashes", deaths)
	}
	time.Sleep(2 * time.Second) // now the others have run, or are dead letters
	if letters := list(t, sender, "test.poison"); len(letters) > 50 {
		t.Errorf("%d messages are dead letters", len(letters))
	}
	p.leave(t)
}

func TestHandlerOptions(t *testing.T) {
	w := newWorld(t)
	const places = 3
	var running, most atomic.Int32
	begun, finish := make(chan struct{}, 100), make(chan struct{})
	limits := make(chan error, 10)
	n := w.join(t, "n", func(n *cluster.Node) {
		cluster.Handle(n, func(context.Context, *cluster.Msg[note]) error {
			now := running.Add(1)
			defer running.Add(-1)
			for old := most.Load(); now > old && !most.CompareAndSwap(old, now); old = most.Load() {
			}
			begun <- struct{}{}
			<-finish
			return nil
		}, cluster.Concurrency(places))
		cluster.Handle(n, func(ctx context.Context, m *cluster.Msg[slow]) error {
			<-ctx.Done()
			limits <- ctx.Err()
			return cluster.Permanent(ctx.Err())
		}, cluster.TimeLimit(50*time.Millisecond))
	})
	const jobs = 5 * places
	for i := range jobs {
		if err := n.Send(bounded(t), cluster.Any(), note{fmt.Sprint(i)}); err != nil {
			t.Fatal(err)
		}
	}
	for range places {
		receive(t, begun, "a handler begins")
	}
	// Another kind has places of its own, and its time limit ends the context.
	if err := n.Send(bounded(t), cluster.Any(), slow{}); err != nil {
		t.Fatal(err)
	}
	if err := receive(t, limits, "the time limit"); !errors.Is(err, context.DeadlineExceeded) {
		t.Error(err)
	}
	close(finish)
	for range jobs - places {
		receive(t, begun, "a handler begins")
	}
	if got := most.Load(); got != places {
		t.Errorf("%d ran at the same time, want %d", got, places)
	}
}

func TestPausedKind(t *testing.T) {
	w := newWorld(t)
	got := make(chan received, 100)
	register := func(n *cluster.Node) {
		notes(got)(n)
		handlers["test.echo"](n, func(said) {})
	}
	a, b := w.join(t, "a", register), w.join(t, "b", register)
	for _, n := range []*cluster.Node{a, b} {
		sees(t, n, "both", online("a", "b"))
	}
	if err := errors.Join(a.Pause("test.note"), a.Pause("test.echo")); err != nil {
		t.Fatal(err)
	}
	// Shared work and calls go to the other node.
	const n = 10
	for i := range n {
		if err := b.Send(bounded(t), cluster.Any(), note{fmt.Sprint(i)}); err != nil {
			t.Fatal(err)
		}
		if answer, err := cluster.Call(bounded(t), b, cluster.Any(), echo{}); err != nil || answer.Node != "b" {
			t.Errorf("%+v, %v", answer, err)
		}
	}
	for _, line := range collect(t, got, n) {
		if !strings.HasPrefix(line, "b ") {
			t.Errorf("handled by a paused node: %s", line)
		}
	}
	if _, err := cluster.Call(bounded(t), b, cluster.To("a"), echo{}); !errors.Is(err, cluster.ErrBusy) {
		t.Errorf("call to the paused node: %v", err)
	}
	// Messages to the node itself wait until it resumes.
	if err := b.Send(bounded(t), cluster.To("a"), note{"to"}); err != nil {
		t.Fatal(err)
	}
	if err := b.Send(bounded(t), cluster.Nodes("a"), note{"nodes"}); err != nil {
		t.Fatal(err)
	}
	for _, s := range a.Stats() {
		if !s.Paused || s.Received+s.Calls != 0 {
			t.Errorf("a: %+v", s)
		}
	}
	if err := errors.Join(a.Resume("test.note"), a.Resume("test.echo")); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if m := receive(t, got, "what has waited"); m.node != "a" || m.Attempt != 1 {
			t.Errorf("%+v", m)
		}
	}
	if _, err := cluster.Call(bounded(t), b, cluster.To("a"), echo{}); err != nil {
		t.Error(err)
	}
	if err := errors.Join(a.Pause("no.such")); !errors.Is(err, cluster.ErrNoHandler) {
		t.Error(err)
	}
}

// A message that no paused node runs has not crashed any of them.
func TestMessageWhileAllNodesPause(t *testing.T) {
	w := newWorld(t)
	got := make(chan received, 10)
	var all []*cluster.Node
	for i := range 9 { // more than the crashes after which a message is a dead letter
		n := w.join(t, fmt.Sprint("n", i), notes(got))
		if err := n.Pause("test.note"); err != nil {
			t.Fatal(err)
		}
		all = append(all, n)
	}
	if err := all[0].Send(bounded(t), cluster.Any(), note{"x"}); err != nil {
		t.Fatal(err)
	}
	time.Sleep(300 * time.Millisecond) // each of them has had it
	for _, n := range all {
		if err := n.Resume("test.note"); err != nil {
			t.Fatal(err)
		}
	}
	receive(t, got, "the message")
}

// A loop replays all dead letters, and their handler still fails. The loop ends after the letters of its beginning.
func TestLoopThatReplaysDeadLettersEnds(t *testing.T) {
	w := newWorld(t)
	n := w.join(t, "n", func(n *cluster.Node) {
		cluster.Handle(n, func(context.Context, *cluster.Msg[note]) error { return cluster.Permanent(errors.New("no luck")) })
	})
	for range 2 {
		if err := n.Send(bounded(t), cluster.Any(), note{}); err != nil {
			t.Fatal(err)
		}
	}
	deadLetters(t, n, "test.note", 2)
	replayed := 0
	for l, err := range n.DeadLetters().List(bounded(t), "test.note") {
		if err != nil {
			t.Fatal(err)
		}
		if replayed++; replayed > 2 {
			t.Fatal("the loop does not end")
		}
		if err := n.DeadLetters().Replay(bounded(t), l.Seq); err != nil {
			t.Fatal(err)
		}
		deadLetters(t, n, "test.note", 2) // it has failed again
	}
}

func TestStatsCountWhatHandlersDo(t *testing.T) {
	w := newWorld(t)
	begun, finish := make(chan struct{}, 10), make(chan struct{})
	n := w.join(t, "n", func(n *cluster.Node) {
		cluster.Handle(n, func(context.Context, *cluster.Msg[note]) error { return errors.New("no luck") },
			cluster.Retry(cluster.RetryPolicy{Retries: 1, Min: time.Millisecond}))
		cluster.HandleCall(n, func(context.Context, *cluster.Msg[echo]) (echoed, error) {
			begun <- struct{}{}
			<-finish
			return echoed{}, nil
		})
	})
	kind := func(name string) (found cluster.KindStats) {
		for _, s := range n.Stats() {
			if s.Kind == name {
				found = s
			}
		}
		return found
	}
	if err := n.Send(bounded(t), cluster.Any(), note{}); err != nil {
		t.Fatal(err)
	}
	natstest.Eventually(t, "the message is given up", func() bool { return kind("test.note").Dead == 1 })
	if s := kind("test.note"); s.Received != 2 || s.Failed != 2 || s.Retried != 1 || s.Calls != 0 || s.LastError == "" || s.Total <= 0 {
		t.Errorf("%+v", s)
	}
	answered := make(chan error, 1)
	go func() {
		_, err := cluster.Call(bounded(t), n, cluster.Any(), echo{})
		answered <- err
	}()
	receive(t, begun, "the call")
	if s := kind("test.echo"); s.Calls != 1 || s.InFlight != 1 {
		t.Errorf("%+v", s)
	}
	close(finish)
	if err := receive(t, answered, "the answer"); err != nil {
		t.Error(err)
	}
	natstest.Eventually(t, "the call has ended", func() bool { s := kind("test.echo"); return s.InFlight == 0 && s.Mean > 0 })
}

// list returns the dead letters of a kind.
func list(t *testing.T, n *cluster.Node, kind string) (found []cluster.DeadLetter) {
	t.Helper()
	for d, err := range n.DeadLetters().List(bounded(t), kind) {
		if err != nil {
			t.Fatal(err)
		}
		found = append(found, d)
	}
	return found
}

// deadLetters waits for that many dead letters of a kind.
func deadLetters(t *testing.T, n *cluster.Node, kind string, want int) (found []cluster.DeadLetter) {
	t.Helper()
	natstest.Eventually(t, fmt.Sprintf("%d dead letters of %s", want, kind), func() bool {
		found = list(t, n, kind)
		return len(found) == want
	})
	return found
}

func noDeadLetters(t *testing.T, n *cluster.Node) {
	t.Helper()
	if d := list(t, n, ""); len(d) > 0 {
		t.Errorf("dead letters: %+v", d)
	}
}
