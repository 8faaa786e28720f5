package main

import (
	"context"
	"log"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/resolver"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/presence"
)

// dialOptions returns the options with which grpc.NewClient resolves targets such as "catga:///orders".
func dialOptions(services *presence.Directory[string]) []grpc.DialOption {
	// If a server returns on its old port, the addresses do not change, so only gRPC's own attempts can find it. By
	// default, they back off for up to two minutes.
	reconnect := backoff.DefaultConfig
	reconnect.MaxDelay = 2 * time.Second

	return []grpc.DialOption{
		grpc.WithResolvers(resolverBuilder{services}),
		grpc.WithDefaultServiceConfig(`{"loadBalancingConfig": [{"round_robin": {}}]}`), // The default uses one server.
		// The timeout is gRPC's default, which this option would otherwise clear.
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: reconnect, MinConnectTimeout: 20 * time.Second}),
	}
}

// resolverBuilder creates a resolver for each target. Use it through dialOptions.
type resolverBuilder struct {
	// services has an entry for each server. The key is the name of the service, and the value is host:port.
	services *presence.Directory[string]
}

func (resolverBuilder) Scheme() string { return "catga" }

func (b resolverBuilder) Build(target resolver.Target, conn resolver.ClientConn, _ resolver.BuildOptions) (resolver.Resolver, error) {
	ctx, cancel := context.WithCancel(context.Background())
	r := &serviceResolver{cancel: cancel}
	r.watching.Go(func() { b.watchService(ctx, target.Endpoint(), conn) })
	return r, nil
}

// watchService passes the addresses of a service to gRPC whenever they change. While NATS is down, gRPC keeps the last
// addresses, and skips those to which it cannot connect.
func (b resolverBuilder) watchService(ctx context.Context, service string, conn resolver.ClientConn) {
	var current []string
	for e := range b.services.Watch(ctx, service) {
		addrs := chooseAddresses(b.services.Lookup(service))

		// Calls wait for the first update, so a service without servers needs one too.
		startsEmpty := e.Kind == cluster.Synced && len(addrs) == 0
		if slices.Equal(addrs, current) && !startsEmpty {
			continue
		}
		current = addrs

		var state resolver.State
		for _, addr := range addrs {
			state.Endpoints = append(state.Endpoints, resolver.Endpoint{Addresses: []resolver.Address{{Addr: addr}}})
		}
		_ = conn.UpdateState(state) // An error asks for another lookup, which would have the same result.
		log.Println(service, "resolves to", addrs)
	}
}

// chooseAddresses returns the sorted addresses of the ready servers. If none is ready, it fails open and returns all
// addresses, because a server that has lost only its connection to NATS still answers calls.
func chooseAddresses(entries []presence.Entry[string]) []string {
	isAnyReady := len(entries) > 0 && !entries[0].Unready // Lookup returns the ready entries first.

	var addrs []string
	for _, e := range entries {
		if !e.Unready || !isAnyReady {
			addrs = append(addrs, e.Value)
		}
	}

	// A server that restarts on the same port has two entries until its old node is declared dead.
	slices.Sort(addrs)
	return slices.Compact(addrs)
}

type serviceResolver struct {
	cancel   context.CancelFunc
	watching sync.WaitGroup
}

// ResolveNow does nothing, because the directory reports every change by itself.
func (*serviceResolver) ResolveNow(resolver.ResolveNowOptions) {}

func (r *serviceResolver) Close() {
	r.cancel()
	r.watching.Wait()
}
