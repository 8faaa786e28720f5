package queue_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cenkalti/backoff/v4"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/routing/internal/handler"
	"github.com/catga/catga-go/routing/internal/msgstore"
	"github.com/catga/catga-go/routing/internal/queue"
	"github.com/catga/catga-go/routing/stats"
)

// letters waits until there are n dead letters.
func letters(t testing.TB, q *queue.Queue, n int) (all []stats.DeadLetter) {
	t.Helper()
	natstest.Eventually(t, fmt.Sprint(n, " dead letters"), func() bool {
		all = nil
		for l, err := range q.DeadLetters().List(t.Context(), "") {
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, l)
		}
		return len(all) == n
	})
	return all
}

func TestDeadLetter(t *testing.T) {
	url := natstest.Start(t).URL()
	attempts := make(chan int, 10)
	q := join(t, url, "n", handler.Kind{Retries: 1, MinBackoff: time.Millisecond, Handle: handle(func(_ context.Context, m *handler.Message) error {
		attempts <- m.Attempt
		panic("no\nluck")
	})})
	sender := open(t, url, config{Node: "sender"})
	sent := time.Now()
	if err := sender.Send(t.Context(), msgstore.Message{To: msgstore.Any, Kind: "k", ID: "x", Header: nats.Header{"Color": {"red"}}, Data: []byte("body")}); err != nil {
		t.Fatal(err)
	}
	l := letters(t, sender, 1)[0]
	if l.Kind != "k" || l.ID != "x" || l.From != "sender" || l.Node != "n" || l.Attempts != 2 || l.Subject != "catga.test.work.k" ||
		l.Reason != "the handler panicked: no luck" || !strings.Contains(l.Stack, "deadletter_test.go") ||
		l.Header.Get("Color") != "red" || string(l.Message.Data) != "body" ||
		l.Sent.Sub(sent).Abs() > 10*time.Second || l.Died.Before(l.Sent) {
		t.Errorf("%+v", l)
	}
	if got, err := sender.DeadLetters().Get(t.Context(), l.Seq); err != nil || got.ID != "x" {
		t.Errorf("%+v, %v", got, err)
	}
	for kind, n := range map[string]int{"k": 1, "other": 0} {
		if got := slices.Collect(func(yield func(string) bool) {
			for l, err := range sender.DeadLetters().List(t.Context(), kind) {
				if err != nil || !yield(l.ID) {
					t.Error(err)
				}
			}
		}); len(got) != n {
			t.Errorf("%s: %q, want %d", kind, got, n)
		}
	}
	// It runs again as if it were new, and becomes a new dead letter.
	if err := sender.DeadLetters().Replay(t.Context(), l.Seq); err != nil {
		t.Fatal(err)
	}
	for _, want := range []int{1, 2, 1, 2} {
		if got := <-attempts; got != want {
			t.Errorf("attempt %d, want %d", got, want)
		}
	}
	again := letters(t, q, 1)[0]
	if again.Seq == l.Seq || again.ID != "x" || again.Attempts != 2 || again.Header.Get("Color") != "red" {
		t.Errorf("%+v", again)
	}
	if err := q.DeadLetters().Drop(t.Context(), again.Seq); err != nil {
		t.Error(err)
	}
	letters(t, q, 0)
	_, err := q.DeadLetters().Get(t.Context(), l.Seq)
	for verb, err := range map[string]error{"get": err, "replay": q.DeadLetters().Replay(t.Context(), l.Seq), "drop": q.DeadLetters().Drop(t.Context(), l.Seq)} {
		if !errors.Is(err, outcome.ErrNoDeadLetter) {
			t.Errorf("%s a letter that is not there: %v", verb, err)
		}
	}
}

// Someone deletes a stream and creates it again, and its sequences repeat. The next dead letter
// is stored all the same.
func TestDeadLettersOfAStreamThatWasDeleted(t *testing.T) {
	url := natstest.Start(t).URL()
	q := open(t, url, config{Node: "sender"})
	js := must(jetstream.New(natstest.Dial(t, url)))
	for n := 1; n <= 2; n++ {
		config := stream(t, url, "WORK").CachedInfo().Config
		if err := js.DeleteStream(t.Context(), config.Name); err != nil {
			t.Fatal(err)
		}
		config.FirstSeq = 0
		must(js.CreateStream(t.Context(), config))
		node := join(t, url, "n", handler.Kind{Handle: handle(func(context.Context, *handler.Message) error { return backoff.Permanent(errNo) })})
		send(t, q, msgstore.Any, "x")
		letters(t, q, n)
		if err := node.Close(); err != nil {
			t.Error(err)
		}
	}
}

// A dead letter needs more headers than its message, which may be as large as the server allows. It keeps all of it.
func TestDeadLetterOfTheLargestMessage(t *testing.T) {
	url := natstest.Start(t).URL()
	runs := make(chan *handler.Message, 10)
	var count atomic.Int32
	q := join(t, url, "n", handler.Kind{Retries: 1, MinBackoff: time.Millisecond, Handle: handle(func(_ context.Context, m *handler.Message) error {
		runs <- m
		if count.Add(1)%3 != 0 { // the first run and its retry
			return errNo
		}
		return nil
	})})
	nc := natstest.Dial(t, url)
	large := &nats.Msg{Header: nats.Header{"X": {""}}}
	large.Header["X"][0] = strings.Repeat("x", msgstore.HeaderLimit-large.Size())
	for _, m := range []*nats.Msg{{Data: make([]byte, nc.MaxPayload())}, large} {
		m.Subject = "catga.test.work.k"
		if _, err := must(jetstream.New(nc)).PublishMsg(t.Context(), m); err != nil {
			t.Fatal(err)
		}
		l := letters(t, q, 1)[0]
		if len(l.Message.Data) != len(m.Data) || l.Header.Get("X") != m.Header.Get("X") {
			t.Errorf("%d of %d bytes are left, and %d of %d of the header", len(l.Message.Data), len(m.Data), len(l.Header.Get("X")), len(m.Header.Get("X")))
		}
		if err := q.DeadLetters().Replay(t.Context(), l.Seq); err != nil {
			t.Fatal(err)
		}
		for range 3 {
			if ran := <-runs; len(ran.Data) != len(m.Data) || ran.Header.Get("X") != m.Header.Get("X") {
				t.Errorf("%d of %d bytes arrive", len(ran.Data), len(m.Data))
			}
		}
	}
}
