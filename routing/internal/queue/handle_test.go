package queue_test

import (
	"context"
	"maps"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/routing/internal/handler"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

// A handler sees the headers of the sender and none of the protocol, also in a second attempt.
func TestWhatAHandlerSees(t *testing.T) {
	t.Parallel()
	url := natstest.Start(t).URL()
	seen := make(chan handler.Message, 2)
	join(t, url, "a", handler.Kind{MinBackoff: time.Millisecond, Handle: handle(func(_ context.Context, m *handler.Message) error {
		if seen <- *m; m.Attempt == 1 {
			return errNo
		}
		return nil
	})})
	sender := open(t, url, config{Node: "sender"})
	for _, id := range []string{"x", ""} {
		before := time.Now()
		if err := sender.Send(t.Context(), msgstore.Message{To: msgstore.Any, Kind: "k", ID: id, Header: nats.Header{"Color": {"red"}}, Data: []byte("body")}); err != nil {
			t.Fatal(err)
		}
		first, second := <-seen, <-seen
		for attempt, m := range []handler.Message{first, second} {
			if m.Kind != "k" || m.ID != first.ID || m.From != "sender" || m.Attempt != attempt+1 || string(m.Data) != "body" ||
				m.Sent.Sub(before).Abs() > 10*time.Second || m.Sent.Sub(first.Sent).Abs() > time.Millisecond ||
				!maps.EqualFunc(m.Header, nats.Header{"Color": {"red"}}, func(a, b []string) bool { return a[0] == b[0] }) {
				t.Errorf("attempt %d: %+v", attempt+1, m)
			}
		}
		if first.ID == "" || id != "" && first.ID != id {
			t.Errorf("the id is %q, want %q", first.ID, id)
		}
	}
}

func TestBroadcastForOtherNodes(t *testing.T) {
	t.Parallel()
	url := natstest.Start(t).URL()
	var a, b runs
	meant := func(id string) config {
		return config{Node: id, Meant: func(h nats.Header) bool { return h.Get("Catga-Except") != id }}
	}
	q := start(t, url, meant("a"), a.kind())
	start(t, url, meant("b"), b.kind())
	if err := q.Send(t.Context(), msgstore.Message{To: msgstore.All, Kind: "k", ID: "x", Header: nats.Header{"Catga-Except": {"a"}}}); err != nil {
		t.Fatal(err)
	}
	natstest.Eventually(t, "it runs at the other node", func() bool { return b.len() == 1 })
	if a.len() != 0 {
		t.Error("it ran at a node that it was not for")
	}

	// Its second delivery comes while the node leaves.
	for seq, except := range []string{"a", "nobody"} {
		header := nats.Header{"Catga-Except": {except}, msgstore.HeaderID: {"not for " + except}, msgstore.HeaderDeliveries: {"2"}}
		q.GiveBack(q.Entry(read.Message{Subject: "catga.test.all.k", Seq: uint64(seq + 1), Header: header}, "catga_test_FANOUT"))
	}
	natstest.Eventually(t, "what was for this node comes back", func() bool { return a.of("not for nobody") == 1 })
	if a.len() != 1 {
		t.Error("what was not for this node comes back, too")
	}
}

// Another node runs what a paused one would do. Messages to the paused node wait.
func TestPause(t *testing.T) {
	t.Parallel()
	url := natstest.Start(t).URL()
	var a, b runs
	paused := handler.New(handler.Kind{Name: "k", Handle: a.kind().Handle})
	q := open(t, url, config{Node: "a", Kinds: map[string]*handler.Runner{"k": paused}})
	if err := q.Prepare(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := q.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	send(t, q, msgstore.Any, "before")
	natstest.Eventually(t, "it runs", func() bool { return a.len() == 1 })
	paused.Pause() // the server has a pull request of this node
	send(t, q, msgstore.Any, "1", "2", "3")
	send(t, q, msgstore.Node("a"), "own")
	join(t, url, "b", b.kind())
	natstest.Eventually(t, "the other node runs them", func() bool { return b.len() == 3 })
	if a.len() != 1 {
		t.Errorf("the paused node ran %v", a.n)
	}
	paused.Resume()
	natstest.Eventually(t, "it runs what was for it alone", func() bool { return a.of("own") == 1 })
}

// Shared work never waits behind a busy node while another one is idle, and messages to a node do
// not wait behind shared work.
func TestPlaces(t *testing.T) {
	t.Parallel()
	url := natstest.Start(t).URL()
	var busy atomic.Int64
	finish := make(chan struct{})
	q := join(t, url, "a", handler.Kind{Concurrency: 2, Handle: handle(func(context.Context, *handler.Message) error {
		busy.Add(1)
		<-finish
		return nil
	})})
	send(t, q, msgstore.Any, "1", "2")
	natstest.Eventually(t, "the node is busy", func() bool { return busy.Load() == 2 })
	var b runs
	join(t, url, "b", b.kind())
	send(t, q, msgstore.Any, "3", "4", "5", "6")
	natstest.Eventually(t, "the idle node does the rest", func() bool { return b.len() == 4 })
	send(t, q, msgstore.Node("a"), "own 1", "own 2", "own 3")
	natstest.Eventually(t, "as many messages to the node run", func() bool { return busy.Load() == 4 })
	close(finish)
	natstest.Eventually(t, "all run", func() bool { return busy.Load() == 5 })
}
