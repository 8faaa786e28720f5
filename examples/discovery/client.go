package main

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"os"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/peer"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/presence"
)

// runClient calls the service periodically until ctx is done.
func runClient(ctx context.Context, node *cluster.Node, services *presence.Directory[string]) error {
	interval, err := time.ParseDuration(cmp.Or(os.Getenv("INTERVAL"), "1s"))
	if err != nil || interval <= 0 {
		return fmt.Errorf("INTERVAL is %q: use a positive duration such as 100ms", os.Getenv("INTERVAL"))
	}

	// A client adds no entries, so it does not have to be a member.
	if err := node.Observe(ctx); err != nil {
		return err
	}

	options := append(dialOptions(services), grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	conn, err := grpc.NewClient("catga:///"+serviceName, options...)
	if err != nil {
		return err
	}
	defer conn.Close()
	client := healthpb.NewHealthClient(conn)

	var calls sync.WaitGroup
	defer calls.Wait()

	ticks := time.Tick(interval)
	for {
		select {
		case <-ticks:
			calls.Go(func() { callService(context.WithoutCancel(ctx), client) })
		case <-ctx.Done():
			return nil
		}
	}
}

func callService(ctx context.Context, client healthpb.HealthClient) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()

	var server peer.Peer
	if _, err := client.Check(ctx, &healthpb.HealthCheckRequest{}, grpc.Peer(&server)); err != nil {
		log.Println("call failed:", err)
		return
	}
	log.Println(server.Addr, "answered")
}
