package queue

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/routing/internal/handler"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

// startWatcher starts a node that takes its consumers for replicated ones, because fake time has no NATS cluster.
func startWatcher(t *testing.T, nc *nats.Conn, id string, handled chan<- string) *Queue {
	t.Helper()
	store, err := msgstore.Open(t.Context(), nc, msgstore.Config{Cluster: "test", Node: id})
	if err != nil {
		t.Fatal(err)
	}
	runner := handler.New(handler.Kind{Name: "k", Handle: func(context.Context, *handler.Message) (handler.Answer, error) {
		handled <- id
		return handler.Answer{}, nil
	}})
	q := New(store, Config{Kinds: map[string]*handler.Runner{"k": runner}})
	t.Cleanup(func() { _ = q.Close() })
	if err := errors.Join(q.Prepare(t.Context()), q.Start(t.Context())); err != nil {
		t.Fatal(err)
	}
	time.Sleep(time.Second) // The time is fake, and the first pulls are out by then.
	for _, p := range q.pullers {
		p.isReplicated.Store(true)
	}
	return q
}

func TestIdlePullerRepeatsNoRequest(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		server, handled := natstest.Memory(t), make(chan string, 10)
		q := startWatcher(t, server.Dial(t), "a", handled)
		time.Sleep(10 * time.Second)
		var pulls atomic.Int32
		if _, err := server.Dial(t).Subscribe("$JS.API.CONSUMER.MSG.NEXT.>", func(*nats.Msg) { pulls.Add(1) }); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Minute)
		if n := pulls.Load(); n > 0 {
			t.Errorf("an idle node has sent %d pull requests", n)
		}
		for _, to := range []msgstore.Target{msgstore.Any, msgstore.Node("a"), msgstore.All} {
			begin := time.Now()
			if err := q.Send(t.Context(), msgstore.Message{To: to, Kind: "k", ID: string(to)}); err != nil {
				t.Fatal(err)
			}
			if <-handled; time.Since(begin) > 0 {
				t.Errorf("the first message to %s has waited for %v", to, time.Since(begin))
			}
		}
	})
}

// A process that hangs keeps its subscriptions, and so its watch.
func TestAbandonedWatchTakesNoMessage(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		server, handled := natstest.Memory(t), make(chan string, 10)
		if _, err := server.Dial(t).SubscribeSync("_INBOX.>"); err != nil {
			t.Fatal(err)
		}
		gone := server.Dial(t)
		startWatcher(t, gone, "gone", handled)
		time.Sleep(10 * time.Second)
		gone.Close()
		q := startWatcher(t, server.Dial(t), "live", handled)
		time.Sleep(10 * time.Second)
		begin := time.Now()
		if err := q.Send(t.Context(), msgstore.Message{To: msgstore.Any, Kind: "k", ID: "first"}); err != nil {
			t.Fatal(err)
		}
		if node := <-handled; time.Since(begin) > 0 {
			t.Errorf("the message has reached %s after %v", node, time.Since(begin))
		}
	})
}
