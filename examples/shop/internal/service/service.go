// Package service holds the startup code that the services of the shop share.
package service

import (
	"cmp"
	"context"
	"log"
	"log/slog"
	"net/http"
	"os"
	"os/signal"
	"syscall"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/dashboard"
)

// Setup registers the handlers and HTTP routes of a service.
type Setup func(ctx context.Context, node *cluster.Node, mux *http.ServeMux) error

// Main runs a service until SIGINT or SIGTERM, and then shuts it down gracefully. It reads these variables:
//
//	NATS_URL   the NATS servers (default nats://127.0.0.1:4222)
//	NODE       the ID of this replica, such as billing-1 (default: a random one)
//	HTTP_ADDR  where to serve the routes, probes and metrics (default: defaultAddr, or nowhere if that is empty)
func Main(defaultAddr string, setup Setup) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // A second Ctrl+C exits immediately.
	if err := run(ctx, cmp.Or(os.Getenv("HTTP_ADDR"), defaultAddr), setup); err != nil && ctx.Err() == nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, addr string, setup Setup) error {
	nc, err := cluster.Dial(ctx, cmp.Or(os.Getenv("NATS_URL"), nats.DefaultURL), cluster.LogTo(slog.Default()))
	if err != nil {
		return err
	}
	defer nc.Close()
	node, err := cluster.New(nc, cluster.Config{Cluster: "shop", Node: os.Getenv("NODE"), Log: slog.Default()})
	if err != nil {
		return err
	}
	mux := http.NewServeMux()
	mux.Handle("/health/", http.StripPrefix("/health", node.Health()))
	mux.Handle("/metrics", dashboard.Metrics(node))
	if err := setup(ctx, node, mux); err != nil {
		return err
	}
	return node.Run(ctx, func(ctx context.Context) error {
		if addr == "" {
			<-ctx.Done()
			return nil
		}
		log.Printf("listening on http://%s", addr)
		return cluster.ListenAndServe(ctx, addr, mux)
	})
}
