package peering

import (
	"context"
	"net"
	"slices"
	"sync"

	"github.com/catga/catga-go/embedded/internal/instance"
	"github.com/catga/catga-go/embedded/internal/natsimpl/routegate"
	"github.com/catga/catga-go/internal/natsio/resolve"
)

// This file lets a process that runs no server find those of its cluster, through their route ports.

// Peer is the result of probing one address.
type Peer struct {
	routegate.Sighting
	URLs []string // where it accepts clients
}

// IsRunning reports whether a server of the cluster has responded.
func (p Peer) IsRunning() bool { return p.Outcome == routegate.Accepted }

// Discovery holds a Peer for each configured address, in the same order, or for each address of a single DNS name.
type Discovery []Peer

// Discover probes all peers concurrently.
func Discover(ctx context.Context, spec instance.Spec) Discovery {
	cfg := configureProbe(spec)
	addrs, hosts, err := resolvePeers(ctx, spec)
	if err != nil {
		contact := routegate.Contact{Addr: spec.Peers[0], Outcome: routegate.Unreachable, Err: err}
		return Discovery{{Contact: contact}}
	}

	found := make(Discovery, len(addrs))
	var probes sync.WaitGroup
	for n, addr := range addrs {
		probes.Go(func() {
			found[n].Sighting = routegate.Probe(ctx, cfg, addr, hosts[n])
			if found[n].IsRunning() {
				found[n].URLs = chooseURLs(found[n].Sighting, hosts[n], net.ParseIP(spec.Options.Host).IsUnspecified())
			}
		})
	}
	probes.Wait()
	return found
}

func configureProbe(spec instance.Spec) routegate.Config {
	o := spec.Options
	return routegate.Config{
		Identity: routegate.Identity{Cluster: o.Cluster.Name},
		User:     instance.RouteUser, Secret: o.Cluster.Password, TLS: o.Cluster.TLSConfig, Peers: spec.Peers,
		Names: spec.Names,
	}
}

// resolvePeers returns the addresses to probe, and the configured host of each. It expands a single DNS name.
func resolvePeers(ctx context.Context, spec instance.Spec) (addrs, hosts []string, err error) {
	for _, peer := range spec.Peers {
		host, port, _ := net.SplitHostPort(peer)
		targets := []string{host}
		if len(spec.Peers) == 1 {
			targets, err = spec.Names.Lookup(ctx, host)
		}

		for _, target := range targets {
			addrs = append(addrs, net.JoinHostPort(target, port))
			hosts = append(hosts, host)
		}
	}
	return addrs, hosts, err
}

// chooseURLs prefers the configured host to the IP addresses that a server advertises, because certificates name that host, and
// it outlasts a change of address. usesAllInterfaces describes the configuration of this process, which the server usually shares.
func chooseURLs(s routegate.Sighting, host string, usesAllInterfaces bool) (urls []string) {
	if len(s.ClientAddrs) == 0 {
		return nil
	}
	_, port, _ := net.SplitHostPort(s.ClientAddrs[0])
	byHost := "nats://" + net.JoinHostPort(host, port)
	if slices.Contains(s.ClientAddrs, net.JoinHostPort(s.IP, port)) {
		return []string{byHost}
	}
	if usesAllInterfaces { // A server advertises neither its loopback address nor one that NAT translates.
		urls = append(urls, byHost)
	}
	for _, addr := range s.ClientAddrs {
		urls = append(urls, "nats://"+addr)
	}
	return urls
}

// ListRunning returns the sorted names of the servers that have responded.
func (d Discovery) ListRunning() (names []string) {
	for _, p := range d {
		if p.IsRunning() {
			names = append(names, p.Name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// ListURLs returns the sorted client URLs of the servers that have responded.
func (d Discovery) ListURLs() (urls []string) {
	for _, p := range d {
		urls = append(urls, p.URLs...)
	}
	slices.Sort(urls)
	return slices.Compact(urls)
}

// FindLookupError returns the error of a lookup that got no answer, or nil. The server with that name may be running.
func (d Discovery) FindLookupError() error {
	for _, p := range d {
		if resolve.IsUnanswered(p.Err) {
			return p.Err
		}
	}
	return nil
}

// IsRefused reports whether most of the peers have another secret or cluster name, which waiting does not fix.
func (d Discovery) IsRefused() bool {
	refusals := 0
	for _, p := range d {
		if p.Outcome == routegate.WrongSecret || p.Outcome == routegate.WrongCluster {
			refusals++
		}
	}
	return refusals > len(d)/2
}

// Explain says why peers have not responded, or returns "" if all have.
func (d Discovery) Explain(cluster string) string {
	e := evidence{own: routegate.Identity{Cluster: cluster}}
	for _, p := range d {
		if !p.IsRunning() {
			e.contacts = append(e.contacts, p.Contact)
		}
	}
	if len(e.contacts) == 0 {
		return ""
	}
	return e.explain()
}

// HasVacancy reports whether a voter may be down, or have the name in spec. A cluster can have voters that are not among the peers.
func (d Discovery) HasVacancy(ctx context.Context, spec instance.Spec) bool {
	running := d.ListRunning()
	return slices.ContainsFunc(d, func(p Peer) bool {
		host, _, _ := net.SplitHostPort(p.Addr)
		return p.IsRunning() && routegate.ProbeVacancy(ctx, configureProbe(spec), p.Addr, host, spec.Options.ServerName, running)
	})
}
