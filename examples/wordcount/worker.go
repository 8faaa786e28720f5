package main

import (
	"context"
	"io"
	"os"
	"os/signal"
	"strconv"

	"github.com/catga/catga-go/cluster"
)

// runWorker joins the cluster and counts files until its standard input is closed. This also happens
// if the coordinator is killed.
func runWorker(ctx context.Context, url, clusterName, id string, stdin io.Reader) error {
	// Ctrl+C reaches every process of the terminal, but the coordinator stops the workers.
	signal.Ignore(os.Interrupt)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		_, _ = io.Copy(io.Discard, stdin)
		cancel()
	}()

	nc, err := cluster.Dial(ctx, url)
	if err != nil {
		return err
	}
	defer nc.Close()
	node, err := cluster.New(nc, cluster.Config{Cluster: clusterName, Node: id})
	if err != nil {
		return err
	}
	cluster.Handle(node, func(ctx context.Context, m *cluster.Msg[countTask]) error {
		_ = node.Send(ctx, cluster.To(coordinatorID), taskBegun{m.Body.File}, cluster.AtMostOnce())
		done := taskCounted{File: m.Body.File}
		var err error
		if done.Figures, err = countFile(m.Body.Path); err != nil {
			done.Err = err.Error()
		}
		// The ID deduplicates the result if two workers count the same file.
		return node.Send(ctx, cluster.To(coordinatorID), done, cluster.Unique(strconv.Itoa(m.Body.File)))
	})
	if err := node.Join(ctx); err != nil {
		return err
	}
	defer node.Close()
	select {
	case <-ctx.Done():
		return nil
	case <-node.Done():
		return node.Err()
	}
}
