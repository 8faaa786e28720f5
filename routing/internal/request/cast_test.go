//go:build unix

package request

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/routing/internal/handler"
)

// More at-most-once messages arrive at once than handlers may run. They wait.
func TestBurstOfCasts(t *testing.T) {
	url := natstest.Start(t).URL()
	const n = 10_000
	var ran atomic.Int64
	serve(t, dial(t, url), a1, 0, func(string) error {
		time.Sleep(time.Millisecond) // the work
		ran.Add(1)
		return nil
	})
	c := caller(t, dial(t, url), viewOf())
	for range n {
		if err := c.Cast(a1, Request{Kind: "k"}); err != nil {
			t.Fatal(err)
		}
	}
	natstest.Eventually(t, "all have run", func() bool { return ran.Load() == n })
}

func TestCastToAll(t *testing.T) {
	url := natstest.Start(t).URL()
	var ran runs
	got := make(chan *handler.Message, 9)
	for _, n := range []Node{a1, b1} {
		listen(t, dial(t, url), n, map[string]*handler.Runner{"k": handler.New(handler.Kind{Name: "k", Handle: func(_ context.Context, m *handler.Message) (handler.Answer, error) {
			ran.add(n.ID)
			got <- m
			return handler.Answer{}, errors.New("nobody hears this")
		}})})
	}
	c := caller(t, dial(t, url), viewOf())
	if err := c.CastAll(Request{Kind: "k", Header: nats.Header{"Color": {"red"}, headerFrom: {"someone else"}}, Data: []byte("x")}); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if m := <-got; m.From != "caller" || fmt.Sprint(m.Header) != "map[Color:[red]]" || string(m.Data) != "x" || m.Kind != "k" {
			t.Errorf("%+v", m)
		}
	}
	if ran.of("a") != 1 || ran.of("b") != 1 {
		t.Errorf("%v", ran.n)
	}
}

// A paused kind keeps at-most-once messages and refuses calls.
func TestPausedKind(t *testing.T) {
	t.Parallel()
	url := natstest.Start(t).URL()
	var ran runs
	kinds := runner("a", 9, func(id string) error { ran.add(id); return nil })
	listen(t, dial(t, url), a1, kinds)
	c := caller(t, dial(t, url), viewOf(a1))
	kinds["k"].Pause()
	if err := c.Cast(a1, Request{Kind: "k", Data: []byte("cast")}); err != nil {
		t.Error(err)
	}
	if _, err := call(t, c, to(a1), "call", false); !errors.Is(err, outcome.ErrBusy) {
		t.Errorf("%v", err)
	}
	if ran.len() > 0 {
		t.Errorf("%v", ran.n)
	}
	kinds["k"].Resume()
	natstest.Eventually(t, "the message runs", func() bool { return ran.of("cast") == 1 })
}

// While the connection is away, nothing is sent and nothing is kept for later.
func TestCastWithoutConnection(t *testing.T) {
	s := natstest.Start(t)
	plain := caller(t, dial(t, s.URL()), viewOf())
	buffered := caller(t, natstest.Dial(t, s.URL(), nats.ReconnectBufSize(1<<20)), viewOf())
	s.Kill()
	for _, c := range []*Caller{plain, buffered} {
		natstest.Eventually(t, "the connection is lost", func() bool { return !c.nc.IsConnected() })
		if err := c.CastAll(Request{Kind: "k"}); !errors.Is(err, outcome.ErrNotDelivered) {
			t.Errorf("%v", err)
		}
	}
}

// Messages that do not fit into the queue are dropped with one warning.
func TestDroppedCastsAreLogged(t *testing.T) {
	var log strings.Builder
	kinds := runner("a", 1, func(string) error { return nil })
	kinds["k"].Pause()
	s := NewServer(natstest.Memory(t).Dial(t), cluster, "a", kinds, slog.New(slog.NewTextHandler(&log, nil)))
	for range maxQueuedCasts + 100 {
		s.requests <- &nats.Msg{Subject: s.prefix + s.self + "1.k"}
	}
	natstest.Eventually(t, "all are read", func() bool { return len(s.requests) == 0 })
	s.Close()
	if text := log.String(); strings.Count(text, "level=WARN") != 1 || !strings.Contains(text, "queue is full") {
		t.Errorf("logged %q", text)
	}
}
