package integration_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
)

// Broadcasts for a node that the others have forgotten must not fill the stream for good.
func TestBroadcastsForAForgottenNode(t *testing.T) {
	w := newWorld(t)
	got := make(chan received, 100)
	n := w.join(t, "n", notes(got))
	_, crash := w.crasher(t, cluster.Config{Node: "forgotten", Forget: time.Second}, notes(make(chan received, 100)))
	js := w.jetstream(t)
	s, err := js.Stream(bounded(t), "catga_"+w.cluster+"_FANOUT")
	if err != nil {
		t.Fatal(err)
	}
	small := s.CachedInfo().Config
	small.MaxBytes = 1 << 20
	if _, err := js.UpdateStream(bounded(t), small); err != nil {
		t.Fatal(err)
	}
	sees(t, n, "the other node", online("forgotten"))
	time.Sleep(3 * time.Second) // until then, others could think that it is about to join
	crash()
	sees(t, n, "that it is forgotten", func(v cluster.View) bool { _, ok := v.Member("forgotten"); return !ok })
	for i := range 20 {
		err := n.Send(bounded(t), cluster.All(), note{strings.Repeat("x", 100_000)})
		if errors.Is(err, cluster.ErrFull) {
			t.Fatalf("broadcast %d: %v", i, err)
		}
		if err != nil {
			t.Fatal(err)
		}
		receive(t, got, "the broadcast")
	}
}

// A full stream refuses messages with keys, and what it has is handled, also by another node.
func TestFullStreamOfKeys(t *testing.T) {
	w := newWorld(t)
	begun := make(chan string, 10)
	a, crash := w.crasher(t, cluster.Config{Node: "a", MaxBytes: 1 << 20}, func(n *cluster.Node) {
		cluster.Handle(n, func(ctx context.Context, m *cluster.Msg[note]) error {
			begun <- m.ID
			<-ctx.Done()
			return ctx.Err()
		})
	})
	text := strings.Repeat("x", 50_000)
	stored, full := 0, error(nil)
	for ; full == nil; stored++ {
		full = a.Send(bounded(t), cluster.Key("x"), note{text})
	}
	if !errors.Is(full, cluster.ErrFull) || stored < 10 {
		t.Fatal(stored, full)
	}
	// In a batch, nothing follows a message that is missing.
	var some *cluster.BatchError
	err := a.SendBatch(bounded(t), cluster.Key("x"), []cluster.Message{note{"1"}, note{text}, note{"3"}})
	if !errors.As(err, &some) || some.Errors[0] != nil || !errors.Is(some.Errors[1], cluster.ErrFull) || !errors.Is(some.Errors[2], cluster.ErrNotDelivered) {
		t.Error(err)
	}
	stored++
	// Until there is no room for anything else.
	for text != "" {
		text = text[:len(text)/2]
		for a.Send(bounded(t), cluster.Key("x"), note{text}) == nil {
			stored++
		}
	}
	receive(t, begun, "the first message")
	crash()
	got := make(chan received, 10_000)
	w.join(t, "b", notes(got))
	for range stored - 1 {
		receive(t, got, "the next message")
	}
}
