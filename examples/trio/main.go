// Trio is the program of the README. Three copies of it form a replicated cluster, and elect a leader.
package main

import (
	"context"
	"log"
	"os"
	"os/signal"
	"syscall"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
)

func main() {
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	cfg, err := embedded.ConfigFromEnv()
	if err != nil {
		return err
	}
	srv, err := embedded.DialOrStart(ctx, os.Getenv("NATS_URL"), cfg) // Without a URL, NATS runs in this process.
	if err != nil {
		return err
	}
	defer srv.Close()
	node, err := cluster.New(srv.Conn(), cluster.Config{Cluster: "trio", Node: cfg.Name})
	if err != nil {
		return err
	}
	cluster.Lead(node, "boss", func(ctx context.Context, _ cluster.Term) error {
		log.Println(node.ID(), "is the leader")
		<-ctx.Done()
		return nil
	})
	return node.Run(ctx, nil)
}
