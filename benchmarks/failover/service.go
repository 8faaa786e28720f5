package failover

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natsio"
)

var roleService = bench.AddRole("failover-service", runService)

// copyConfig configures one copy. Without a URL, it embeds a server.
type copyConfig struct {
	URL    string
	Server embedded.Config
}

// work is a message of a work queue.
type work struct{ ID, Sender string }

func (work) Kind() string { return "work" }

// runService is the main function of a copy: the program of the README, with a handler. A leader sends messages until it
// receives one itself, and never finishes that one. A kill of the leader therefore always interrupts a handler.
func runService(ctx context.Context, in *json.Decoder, out *json.Encoder) error {
	var cfg copyConfig
	if err := in.Decode(&cfg); err != nil {
		return err
	}
	log := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError}))
	cfg.Server.Log = log
	srv, err := embedded.DialOrStart(ctx, cfg.URL, cfg.Server)
	if err != nil {
		return err
	}
	defer srv.Close()
	node, err := cluster.New(srv.Conn(), cluster.Config{Cluster: "bench", Node: cfg.Server.Name, Log: log})
	if err != nil {
		return err
	}
	defer node.Close()
	report := newReporter(out)
	self := rand.Text() // A restarted copy has the same node ID.
	var isHolding atomic.Bool
	cluster.Handle(node, func(ctx context.Context, m *cluster.Msg[work]) error {
		if m.Body.Sender != self || isHolding.Swap(true) {
			report(handled, m.Body.ID)
			return nil
		}
		report(holding, m.Body.ID)
		<-ctx.Done()
		return ctx.Err()
	})
	cluster.Lead(node, "boss", func(ctx context.Context, _ cluster.Term) error {
		report(elected, "")
		for natsio.Sleep(ctx, 100*time.Millisecond) {
			if !isHolding.Load() {
				_ = node.Send(ctx, cluster.Any(), work{rand.Text(), self}) // The next message replaces one that fails.
			}
		}
		return nil
	})
	if err := node.Join(ctx); err != nil {
		return err
	}
	report(joined, "")
	return in.Decode(&cfg) // The input is closed if the parent exits.
}

// newReporter returns a function that sends an event to the parent. It is safe for concurrent use.
func newReporter(out *json.Encoder) func(s step, message string) {
	var mu sync.Mutex
	return func(s step, message string) {
		mu.Lock()
		defer mu.Unlock()
		_ = out.Encode(event{Step: s, Message: message, At: time.Now()}) // If the event is lost, the parent times out.
	}
}
