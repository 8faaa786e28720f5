package embedded

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
)

func TestInterruptedStartKeepsConsumers(t *testing.T) {
	t.Parallel()
	const streams = 4
	cfgs := configs(t, 3)
	servers := startAll(t, cfgs)
	js := jetStream(t, servers[0].Conn())
	ctx := within(t, 2*time.Minute)
	for i := range streams {
		s := natstest.CreateStream(t, js, jetstream.StreamConfig{Name: fmt.Sprint("S", i), Replicas: 3})
		natstest.Eventually(t, "the stream has a consumer", func() bool {
			_, err := s.CreateConsumer(within(t, 2*time.Second), jetstream.ConsumerConfig{Durable: "C"})
			if err != nil && !errors.Is(err, context.DeadlineExceeded) { // An election can drop the request.
				t.Fatal(err)
			}
			return err == nil
		})
	}
	natstest.Eventually(t, "the server has all replicas", func() bool {
		return servers[2].inst.CountRaftGroups() == 2*streams && servers[2].inst.CheckHealth().Problems == ""
	})

	crash(t, servers[2], cfgs[2])
	interruptRecovery(ctx, t, cfgs[2])

	var restarted *Server
	var err error
	natstest.Eventually(t, "the interrupted server has stopped", func() bool {
		restarted, err = Start(ctx, cfgs[2])
		return !errors.Is(err, ErrDirLocked)
	})
	if err != nil {
		t.Fatal(err)
	}
	defer restarted.Close()
	if groups := restarted.inst.CountRaftGroups(); groups != 2*streams {
		natstest.Violationf(t, "the server replicates %d of %d streams and consumers", groups, 2*streams)
	}
}

// interruptRecovery starts a server, and cancels that when the server starts its first replica.
func interruptRecovery(ctx context.Context, t *testing.T, cfg Config) {
	t.Helper()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var hasRecovered atomic.Bool
	cfg.Log = slog.New(slog.NewTextHandler(logFunc(func(line string) {
		switch {
		case strings.Contains(line, "creating raft group"):
			cancel()
			time.Sleep(100 * time.Millisecond) // A slow disk lets the shutdown overtake the recovery.
		case strings.Contains(line, "Recovered JetStream cluster metadata"):
			hasRecovered.Store(true)
		case strings.Contains(line, "Initiating JetStream Shutdown") && !hasRecovered.Load():
			t.Error("the shutdown has begun during the recovery") // Only some interleavings then lose consumers.
		}
	}), &slog.HandlerOptions{Level: slog.LevelDebug}))
	if s, err := Start(ctx, cfg); err == nil {
		_ = s.Close()
		t.Fatal("the start was not interrupted")
	}
}
