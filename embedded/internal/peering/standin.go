package peering

import (
	"context"
	"sync"

	"github.com/catga/catga-go/embedded/internal/instance"
	"github.com/catga/catga-go/embedded/internal/natsimpl/routegate"
)

// HasWritableQuorum reports whether the other servers form a quorum that can write. It needs no route to them.
func HasWritableQuorum(ctx context.Context, spec instance.Spec, quorum int) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	addrs, hosts, _ := resolvePeers(ctx, spec) // After an error, no peer answers.
	var mu sync.Mutex
	writable := map[string]bool{} // by name, because a server can have several addresses
	var probes sync.WaitGroup
	for n, addr := range addrs {
		probes.Go(func() {
			name, agrees := routegate.ProbeStandIn(ctx, configureProbe(spec), addr, hosts[n], spec.Options.ServerName, quorum)
			if !agrees {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			writable[name] = true
			if len(writable) >= quorum {
				cancel()
			}
		})
	}
	probes.Wait()
	return len(writable) >= quorum
}
