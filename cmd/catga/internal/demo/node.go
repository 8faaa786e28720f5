package demo

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"strconv"
	"sync"
	"time"

	"github.com/catga/catga-go/cluster"
)

// NodeCommand is the first argument that makes the program run as a demo node. See Node.
const NodeCommand = "demo-node"

// A node prints these reports on standard output, each followed by a tile number.
const (
	reportJoined = "joined"
	reportBegun  = "begun"
	reportDone   = "done"
)

// Node runs a demo node. It returns when standard input is closed, so it does not outlive its parent.
func Node(ctx context.Context, url, name string) error {
	signal.Ignore(os.Interrupt) // Ctrl-C reaches the whole process group, but the queue must drain first
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		cancel()
	}()
	joining, joined := context.WithTimeout(ctx, joinTimeout)
	defer joined()
	nc, err := cluster.Dial(joining, url)
	if err != nil {
		return err
	}
	defer nc.Close()
	n, err := cluster.New(nc, cluster.Config{
		Cluster: "demo", Node: name, Metadata: map[string]string{"service": "tiles", "pid": strconv.Itoa(os.Getpid())},
		Log: slog.New(slog.DiscardHandler), // The dashboard shows the failures, which are intended.
	})
	if err != nil {
		return err
	}
	defer func() { _ = n.Close() }()
	var mu sync.Mutex
	say := func(what string, n int) {
		mu.Lock()
		defer mu.Unlock()
		fmt.Println(what, n)
	}
	cluster.Handle(n, func(ctx context.Context, m *cluster.Msg[Tile]) error {
		if m.Body.N < 0 { // lets users provoke a dead letter
			return cluster.Permanent(fmt.Errorf("there is no tile %d", m.Body.N))
		}
		say(reportBegun, m.Body.N)
		select {
		case <-time.After(renderTime): // stands in for real work
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		say(reportDone, m.Body.N)
		return nil
	}, cluster.Concurrency(handlerSlots))
	handleOrders(n)
	if err := n.Join(joining); err != nil {
		return err
	}
	say(reportJoined, 0)
	select {
	case <-ctx.Done():
		return nil
	case <-n.Done():
		return n.Err()
	}
}
