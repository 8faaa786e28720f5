//go:build long

package limits_test

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/capacity"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/natstest/testbed"
	"github.com/catga/catga-go/internal/wire"
)

// TestCrashLoopKeepsNoNodeOut crashes twice as many anonymous workers as a stock server allows consumers, before the first
// of those expires. The server and the nodes are real, but they share this process, and the time is fake.
func TestCrashLoopKeepsNoNodeOut(t *testing.T) {
	for name, hasProof := range map[string]bool{"with proof of exit": true, "without proof": false} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) { runCrashLoop(&lab{T: t}, hasProof) })
		})
	}
}

func runCrashLoop(l *lab, hasProof bool) {
	const (
		crashes             = 2000
		period              = 8 * time.Minute
		crashesPerBroadcast = 10
	)
	server, err := testbed.Start(l.Context(), testbed.Config{})
	l.must(err)
	defer server.Close()
	js, err := jetstream.New(server.Conn())
	l.must(err)

	var received atomic.Int64
	survivor := l.newAnonymousWorker(server.NewLink("survivor"), &received)
	defer survivor.Conn().Close()
	defer survivor.Close()
	l.must(survivor.Join(l.ctx()))

	var workers sync.WaitGroup
	defer workers.Wait()
	var slowest time.Duration
	var failures []error
	peak := 0
	for i := range crashes {
		link := server.NewLink(name("worker", i))
		worker := l.newAnonymousWorker(link, new(atomic.Int64))
		workers.Go(func() {
			began := time.Now()
			err := worker.Join(l.Context())
			l.mu.Lock()
			slowest = max(slowest, time.Since(began))
			failures = append(failures, err)
			l.mu.Unlock()

			if hasProof {
				link.Kill()
			} else {
				link.Cut()
			}
			worker.Conn().Close()
			if err == nil {
				<-worker.Done()
			}
		})

		if i%crashesPerBroadcast == 0 {
			l.must(survivor.Send(l.ctx(), cluster.All(), task{}))
			stream, err := js.Stream(l.ctx(), wire.Cluster("shop").Stream(wire.Fanout))
			l.must(err)
			peak = max(peak, stream.CachedInfo().State.Consumers)
		}
		time.Sleep(period / crashes) // The time is fake.
	}
	workers.Wait()

	l.Logf("the slowest Join took %v, and the stream of broadcasts had up to %d consumers", slowest, peak)
	if err := errors.Join(failures...); err != nil {
		l.Errorf("some workers could not join: %.1000v", err)
	}
	if got := received.Load(); got != crashes/crashesPerBroadcast {
		natstest.Violationf(l, "the survivor has handled %d broadcasts, want %d", got, crashes/crashesPerBroadcast)
	}
	if isNearLimit := peak > capacity.DefaultConsumerLimit*9/10; isNearLimit == hasProof {
		l.Errorf("got up to %d consumers, want them to pile up only without proof of exit", peak)
	}
}

func (l *lab) newAnonymousWorker(link *testbed.Link, received *atomic.Int64) *cluster.Node {
	nc, err := cluster.Dial(l.Context(), "", nats.InProcessServer(link))
	l.must(err)
	n, err := cluster.New(nc, cluster.Config{Cluster: "shop", Log: slog.New(slog.DiscardHandler)})
	l.must(err)
	cluster.Handle(n, func(context.Context, *cluster.Msg[task]) error {
		received.Add(1)
		return nil
	})
	return n
}
