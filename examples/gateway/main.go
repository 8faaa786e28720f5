// Gateway is a chat gateway with rooms and direct messages, for clients such as nc. Users can connect to any process, and
// reconnect to another one immediately if theirs crashes. The pattern to copy is in gateway.go.
package main

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"net"
	"os"
	"os/signal"
	"sync"
	"syscall"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
)

func main() {
	ctx, _ := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	if err := run(ctx); err != nil && ctx.Err() == nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	// Without NATS_URL, this process embeds the NATS server that the others connect to.
	cfg := embedded.Config{Addr: cmp.Or(os.Getenv("LISTEN"), "127.0.0.1:4222")}
	srv, err := embedded.DialOrStart(ctx, os.Getenv("NATS_URL"), cfg)
	if err != nil {
		return err
	}
	defer srv.Close()

	node, err := cluster.New(srv.Conn(), cluster.Config{Cluster: "gateway"})
	if err != nil {
		return err
	}
	g := newGateway(node)

	return node.Run(ctx, func(ctx context.Context) error {
		// A new connection is sure to win only over the connections that this process has seen.
		if err := g.users.Wait(ctx); err != nil {
			return err
		}
		return acceptClients(ctx, g)
	})
}

func acceptClients(ctx context.Context, g *gateway) error {
	listener, err := net.Listen("tcp", cmp.Or(os.Getenv("CHAT_ADDR"), "127.0.0.1:7001"))
	if err != nil {
		return err
	}
	fmt.Println("listening on", listener.Addr())

	var clients sync.WaitGroup
	defer clients.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = listener.Close() })

	for {
		conn, err := listener.Accept()
		if err != nil {
			return cmp.Or(ctx.Err(), err)
		}
		clients.Go(func() { g.serve(ctx, conn) })
	}
}
