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
	"github.com/catga/catga-go/internal/wire"
)

// lookupTimeout keeps a slow DNS server from delaying a start.
const lookupTimeout = 500 * time.Millisecond

// AnnounceSize adds to the metadata of a server what "catga doctor" needs to find surplus and missing servers.
func AnnounceSize(ctx context.Context, spec instance.Spec) {
	metadata := spec.Options.Metadata
	metadata[wire.MetadataServers] = strconv.Itoa(spec.Servers)
	hasPlainAddrs := metadata[wire.MetadataServerNames] == "" && len(spec.Peers) > 1
	if hasPlainAddrs && !findOwnEntry(ctx, spec) {
		metadata[wire.MetadataUnlisted] = "true"
	}
}

// findOwnEntry reports whether one of the peers is known to be the route listener of this server. Behind NAT, none is.
func findOwnEntry(ctx context.Context, spec instance.Spec) bool {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	listener := spec.Options.Cluster
	own := listListeningIPs(ctx, listener.Host)
	isOwn := func(ip net.IP) bool { return slices.ContainsFunc(own, ip.Equal) }
	var isListed atomic.Bool
	var lookups sync.WaitGroup
	for _, peer := range spec.Peers {
		host, port, _ := net.SplitHostPort(peer)
		if port != strconv.Itoa(listener.Port) {
			continue
		}
		lookups.Go(func() {
			if ips, _ := net.DefaultResolver.LookupIP(ctx, "ip", host); slices.ContainsFunc(ips, isOwn) {
				isListed.Store(true)
				cancel()
			}
		})
	}
	lookups.Wait()
	return isListed.Load()
}

// listListeningIPs returns the addresses of a listener on host, or none if they are unknown.
func listListeningIPs(ctx context.Context, host string) (ips []net.IP) {
	if !net.ParseIP(host).IsUnspecified() {
		ips, _ = net.DefaultResolver.LookupIP(ctx, "ip", host)
		return ips
	}
	addrs, _ := net.InterfaceAddrs()
	for _, addr := range addrs {
		if network, ok := addr.(*net.IPNet); ok {
			ips = append(ips, network.IP)
		}
	}
	return ips
}
