package peering

import (
	"context"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/catga/catga-go/embedded/internal/instance"
	"github.com/catga/catga-go/internal/natsio/resolve"
	"github.com/catga/catga-go/internal/wire"
)

// lookupTimeout keeps a slow DNS server from delaying a start.
const lookupTimeout = 500 * time.Millisecond

// AnnounceSize adds to the metadata of a server what "catga doctor" needs to find surplus and missing servers.
func AnnounceSize(ctx context.Context, spec instance.Spec) {
	metadata := spec.Options.Metadata
	metadata[wire.MetadataServers] = strconv.Itoa(spec.Servers)
	hasPlainAddrs := metadata[wire.MetadataServerNames] == "" && len(spec.Peers) > 1
	if !hasPlainAddrs {
		return
	}

	if isListed, isCertain := FindOwnEntry(ctx, spec); !isListed && isCertain {
		metadata[wire.MetadataUnlisted] = "true"
	}
}

// FindOwnEntry reports whether one of the peers is known to be the route listener of this server. Behind NAT, none is.
// The result is uncertain if it depends on a lookup that got no answer.
func FindOwnEntry(ctx context.Context, spec instance.Spec) (isListed, isCertain bool) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()

	var isFound, isUnanswered atomic.Bool
	lookUp := func(host string) []string {
		ips, err := spec.Names.Lookup(ctx, host)
		if resolve.IsUnanswered(err) {
			isUnanswered.Store(true)
		}
		return ips
	}

	listener := spec.Options.Cluster
	own := lookUp(listener.Host)
	isOwn := func(ip string) bool {
		return slices.ContainsFunc(own, func(bound string) bool { return isListeningOn(net.ParseIP(bound), net.ParseIP(ip)) })
	}

	var lookups sync.WaitGroup
	for _, peer := range spec.Peers {
		host, port, _ := net.SplitHostPort(peer)
		if port != strconv.Itoa(listener.Port) {
			continue
		}
		lookups.Go(func() {
			if slices.ContainsFunc(lookUp(host), isOwn) {
				isFound.Store(true)
				cancel()
			}
		})
	}
	lookups.Wait()
	return isFound.Load(), isFound.Load() || !isUnanswered.Load()
}

// isListeningOn reports whether a listener that is bound to an address accepts connections to ip.
func isListeningOn(bound, ip net.IP) bool {
	if !bound.IsUnspecified() {
		return bound.Equal(ip)
	}
	if ip.IsLoopback() { // Debian maps the name of a machine to 127.0.1.1, which no interface lists.
		return true
	}

	addrs, _ := net.InterfaceAddrs()
	return slices.ContainsFunc(addrs, func(addr net.Addr) bool {
		network, ok := addr.(*net.IPNet)
		return ok && network.IP.Equal(ip)
	})
}
