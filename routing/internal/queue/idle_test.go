package queue

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/natstest/testbed"
	"github.com/catga/catga-go/routing/internal/handler"
	"github.com/catga/catga-go/routing/internal/limiter"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

func startWatcher(t *testing.T, nc *nats.Conn, id string, handled chan<- string) *Queue {
	t.Helper()
	return startReplicated(t, nc, id, Config{Kinds: reportStarts(id, handled, 0, nil)})
}

// reportStarts returns the kind "k", whose handler reports the node's ID and then takes some time.
func reportStarts(id string, started chan<- string, takes time.Duration, pool *handler.Pool) map[string]*handler.Runner {
	handle := func(ctx context.Context, _ *handler.Message) (handler.Answer, error) {
		started <- id
		natsio.Sleep(ctx, takes)
		return handler.Answer{}, nil
	}
	return map[string]*handler.Runner{"k": handler.New(handler.Kind{Name: "k", Handle: handle, Pool: pool})}
}

// startReplicated starts a node that takes its consumers for replicated ones, because fake time has no NATS cluster.
func startReplicated(t *testing.T, nc *nats.Conn, id string, cfg Config) *Queue {
	t.Helper()
	return startNode(t, nc, id, cfg, true)
}

func startNode(t *testing.T, nc *nats.Conn, id string, cfg Config, isReplicated bool) *Queue {
	t.Helper()
	store, err := msgstore.Open(t.Context(), nc, msgstore.Config{Cluster: "test", Node: id})
	if err != nil {
		t.Fatal(err)
	}
	cfg.Limiter = &limiter.Limiter{}
	q := New(store, cfg)
	q.assumesReplicas = isReplicated
	t.Cleanup(func() { _ = q.Close() })
	if err := errors.Join(q.Prepare(t.Context()), q.Start(t.Context())); err != nil {
		t.Fatal(err)
	}
	return q
}

func TestIdlePullerRepeatsNoRequest(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		server, handled := natstest.Memory(t), make(chan string, 10)
		q := startWatcher(t, server.Dial(t), "a", handled)
		time.Sleep(2 * idleAfter)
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
			if err := q.Send(t.Context(), msgstore.Message{To: to, Kind: "k", Header: Label(string(to))}); err != nil {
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
		time.Sleep(2 * idleAfter)
		gone.Close()
		q := startWatcher(t, server.Dial(t), "live", handled)
		time.Sleep(2 * idleAfter)
		begin := time.Now()
		if err := q.Send(t.Context(), msgstore.Message{To: msgstore.Any, Kind: "k", Header: Label("first")}); err != nil {
			t.Fatal(err)
		}
		if node := <-handled; time.Since(begin) > 0 {
			t.Errorf("the message has reached %s after %v", node, time.Since(begin))
		}
	})
}

func TestNodesShareLongWorkAfterAQuietSpell(t *testing.T) {
	const nodes, messages = 3, 12
	for name, tt := range map[string]struct {
		pauses   []time.Duration // after the first messages; the others follow in one batch
		isPooled bool
	}{
		"batch":                 {},
		"batch with a pool":     {isPooled: true},
		"batch after a trickle": {pauses: []time.Duration{8 * time.Second, 8 * time.Second}},
		"trickle":               {pauses: slices.Repeat([]time.Duration{15 * time.Second}, messages-1)},
	} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				server, err := testbed.Start(t.Context(), testbed.Config{})
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(server.Close)
				started := make(chan string, nodes*messages)
				for i := range nodes {
					id := fmt.Sprint("n", i)
					link := server.NewLink(id)
					// A node misses a batch that arrives while it renews its request, so that time must be negligible.
					link.SetLatency(func() time.Duration { return time.Duration(4+i) * time.Microsecond })
					var pool *handler.Pool
					if tt.isPooled {
						pool = handler.NewPool(16)
					}
					startReplicated(t, natstest.Dial(t, "", nats.InProcessServer(link)), id, Config{
						Kinds: reportStarts(id, started, time.Hour, pool),
						Share: func(string) (int, bool) { return nodes, i == 0 },
					})
				}
				sender := startReplicated(t, server.Conn(), "sender", Config{})
				time.Sleep(2 * idleAfter)
				var batch []msgstore.Message
				for i := range messages {
					batch = append(batch, msgstore.Message{To: msgstore.Any, Kind: "k", Header: Label(fmt.Sprint(i))})
				}
				for i, pause := range tt.pauses {
					err = errors.Join(err, sender.Send(t.Context(), batch[i]))
					time.Sleep(pause)
				}
				if err := errors.Join(append(sender.SendBatch(t.Context(), batch[len(tt.pauses):]), err)...); err != nil {
					t.Fatal(err)
				}
				sent, shares := time.Now(), map[string]int{}
				for range messages {
					shares[<-started]++
				}
				if min(shares["n0"], shares["n1"], shares["n2"]) < 2 || time.Since(sent) > time.Second/4 {
					t.Errorf("the nodes have started %v messages within %v", shares, time.Since(sent))
				}
			})
		})
	}
}

func TestIdleConsumerSurvivesADisconnect(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		server := natstest.Memory(t)
		nc := server.Dial(t)
		startReplicated(t, nc, "a", Config{Kinds: reportStarts("a", nil, 0, nil), Anonymous: true})
		time.Sleep(anonymousConsumerTTL - time.Minute)
		nc.Close()
		time.Sleep(2 * time.Minute)
		q := startReplicated(t, server.Dial(t), "b", Config{})
		if _, err := q.broadcastConsumer("a", "k").fetchInfo(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

func TestStartingNodesLeaveNoWatchBehind(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		server, handled := natstest.Memory(t), make(chan string, 1)
		q := startWatcher(t, server.Dial(t), "idle", handled)
		for i := range 5 {
			time.Sleep(2 * idleAfter)
			visitor := startWatcher(t, server.Dial(t), fmt.Sprint("visitor", i), handled)
			time.Sleep(time.Second)
			_ = visitor.Close()
		}
		time.Sleep(2 * idleAfter)
		info, err := q.workConsumer("k").fetchInfo(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if info.NumWaiting != 1 {
			t.Errorf("one idle node has %d requests", info.NumWaiting)
		}
		begin := time.Now()
		if err := q.Send(t.Context(), msgstore.Message{To: msgstore.Any, Kind: "k", Header: Label("first")}); err != nil {
			t.Fatal(err)
		}
		if <-handled; time.Since(begin) > 0 {
			t.Errorf("the message has waited for %v", time.Since(begin))
		}
	})
}
