package recovery

import (
	"context"
	"encoding/json"
	"log/slog"
	"sync/atomic"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
)

var roleNodes = bench.AddRole("recovery-nodes", runNodes)

// processConfig describes one node with an embedded server, or several clients of the servers at URL.
type processConfig struct {
	Nodes  int
	URL    string
	Server embedded.Config
}

// counters is the reply of a process to any request.
type counters struct {
	Holders  int64
	Messages uint64 // sent by clients so far
}

type work struct{}

func (work) Kind() string { return "work" }

// runNodes is the main function of a process. Each of its nodes has a handler, and holds a lock of its own.
func runNodes(ctx context.Context, in *json.Decoder, out *json.Encoder) error {
	var cfg processConfig
	if err := in.Decode(&cfg); err != nil {
		return err
	}
	cfg.Server.Log = slog.New(slog.DiscardHandler)

	var holders atomic.Int64
	var clients []*nats.Conn
	for range cfg.Nodes {
		nc, err := joinNode(ctx, cfg, &holders)
		if err != nil {
			return err
		}
		if cfg.URL != "" {
			clients = append(clients, nc)
		}
	}

	for {
		if err := in.Decode(new(struct{})); err != nil {
			return err
		}

		c := counters{Holders: holders.Load()}
		for _, nc := range clients {
			c.Messages += nc.Stats().OutMsgs
		}
		if err := out.Encode(c); err != nil {
			return err
		}
	}
}

// joinNode starts a node that runs until the process is killed.
func joinNode(ctx context.Context, cfg processConfig, holders *atomic.Int64) (*nats.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	srv, err := embedded.DialOrStart(ctx, cfg.URL, cfg.Server)
	if err != nil {
		return nil, err
	}
	node, err := cluster.New(srv.Conn(), cluster.Config{Cluster: "bench", Node: cfg.Server.Name, Log: cfg.Server.Log})
	if err != nil {
		return nil, err
	}

	cluster.Handle(node, func(context.Context, *cluster.Msg[work]) error { return nil })
	cluster.Lead(node, node.ID(), func(ctx context.Context, _ cluster.Term) error {
		holders.Add(1)
		defer holders.Add(-1)
		<-ctx.Done()
		return nil
	})
	return srv.Conn(), node.Join(ctx)
}
