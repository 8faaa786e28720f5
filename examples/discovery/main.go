// Discovery runs gRPC servers that register themselves in a presence directory, and a client that balances its calls
// over them. The code to copy is in resolver.go and server.go.
package main

import (
	"cmp"
	"context"
	"log"
	"os"
	"os/signal"
	"syscall"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/presence"
)

const serviceName = "orders"

type role func(ctx context.Context, node *cluster.Node, services *presence.Directory[string]) error

func main() {
	log.SetFlags(0)
	log.SetOutput(os.Stdout)

	roles := map[string]role{"client": runClient, "server": runServer}
	if len(os.Args) != 2 || roles[os.Args[1]] == nil {
		log.Fatal("usage: discovery client|server")
	}

	ctx, _ := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	if err := run(ctx, roles[os.Args[1]]); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, runRole role) error {
	// Without NATS_URL, this process embeds the NATS server that the others connect to.
	cfg := embedded.Config{Addr: cmp.Or(os.Getenv("LISTEN"), "127.0.0.1:4222")}
	srv, err := embedded.DialOrStart(ctx, os.Getenv("NATS_URL"), cfg)
	if err != nil {
		return err
	}
	defer srv.Close()

	node, err := cluster.New(srv.Conn(), cluster.Config{Cluster: "discovery"})
	if err != nil {
		return err
	}
	defer node.Close()

	return runRole(ctx, node, presence.New[string](node, "services"))
}
