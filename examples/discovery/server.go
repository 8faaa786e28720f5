package main

import (
	"cmp"
	"context"
	"log"
	"net"
	"os"
	"time"

	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/presence"
)

// drainTimeout limits how long a graceful shutdown waits for running calls, because a stream may never finish.
const drainTimeout = 10 * time.Second

// runServer serves until ctx is done. Run announces the shutdown before it cancels its function, so clients stop choosing
// this server as it begins to drain.
func runServer(ctx context.Context, node *cluster.Node, services *presence.Directory[string]) error {
	return node.Run(ctx, func(ctx context.Context) error {
		// Clients dial this address, so it must be one that they can reach, such as the IP of the pod.
		listener, err := net.Listen("tcp", cmp.Or(os.Getenv("GRPC_ADDR"), "127.0.0.1:0"))
		if err != nil {
			return err
		}
		defer listener.Close()

		// The port is open before the entry appears, so no client is refused.
		deregister, err := services.Add(serviceName, listener.Addr().String())
		if err != nil {
			return err
		}
		log.Println("listening on", listener.Addr())

		server := grpc.NewServer()
		healthpb.RegisterHealthServer(server, orders{})
		served := make(chan error, 1)
		go func() { served <- server.Serve(listener) }()

		select {
		case err = <-served:
		case <-ctx.Done():
		}

		deregister()
		timeout := time.AfterFunc(drainTimeout, server.Stop)
		defer timeout.Stop()
		server.GracefulStop()
		return err
	})
}

// orders stands for your service. It implements gRPC's health service so that the example needs no generated code.
type orders struct {
	healthpb.UnimplementedHealthServer
}

// Check simulates work, so that a shutdown has calls to drain.
func (orders) Check(ctx context.Context, _ *healthpb.HealthCheckRequest) (*healthpb.HealthCheckResponse, error) {
	select {
	case <-time.After(100 * time.Millisecond):
		return &healthpb.HealthCheckResponse{Status: healthpb.HealthCheckResponse_SERVING}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
