package natstest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// routeProxy carries the routes that one server opens to another.
type routeProxy struct {
	*Proxy
	from, to int
}

// StartPartitionable is like StartCluster, but the routes between the servers pass through proxies, so that Partition
// can cut them.
func StartPartitionable(t testing.TB, n int, opts ...Option) *Cluster {
	t.Helper()
	Scenario(t)
	addrs := Addrs(t, n)
	// Servers also dial the addresses that their peers advertise, which would bypass the proxies. They therefore
	// advertise a proxy that refuses every connection.
	deadEnd := NewProxy(t, "nats://"+addrs[0])
	deadEnd.Refuse()
	c := &Cluster{}
	for from := range n {
		routes := []string{"nats://" + addrs[from]} // JetStream derives the size of the cluster from this list.
		for to := range n {
			if to != from {
				p := NewProxy(t, "nats://"+addrs[to])
				c.routes, routes = append(c.routes, routeProxy{p, from, to}), append(routes, p.URL())
			}
		}
		s := newServer(t, fmt.Sprintf("s%d", from+1), append([]Option{
			Args("-cluster_name", "test", "-cluster", routes[0], "-routes", strings.Join(routes, ",")),
			ConfigText(fmt.Sprintf("cluster { no_advertise: true, advertise: %q }", deadEnd.lis.Addr())),
		}, opts...)...)
		s.start(t)
		c.Servers = append(c.Servers, s)
	}
	c.waitComplete(t)
	return c
}

// Partition cuts s off from the other servers until heal is called. Its clients stay connected. If silent is true, the
// routes stay open and carry nothing, as if every packet were lost; otherwise they are closed. The cluster must come
// from StartPartitionable.
func (c *Cluster) Partition(s *Server, silent bool) (heal func()) {
	if silent {
		return c.cutRoutes((*Proxy).Hold, s)
	}
	return c.cutRoutes((*Proxy).Refuse, s)
}

// CutRoute closes only the routes between two servers, until heal is called. Both still reach the others.
func (c *Cluster) CutRoute(a, b *Server) (heal func()) {
	return c.cutRoutes((*Proxy).Refuse, a, b)
}

// HealExceptRaft lets published messages reach s again after Partition has closed its routes. That happens while the
// connections of a route come back one by one, and s does not yet know that its streams have new leaders.
func (c *Cluster) HealExceptRaft(s *Server) {
	c.cutRoutes(func(p *Proxy) {
		p.holdsOnlyRaft.Store(true)
		p.Hold()
		p.Accept()
	}, s)
}

// cutRoutes calls cutRoute for the routes that have all the given ends.
func (c *Cluster) cutRoutes(cutRoute func(*Proxy), ends ...*Server) (heal func()) {
	cut := slices.Clone(c.routes)
	for _, s := range ends {
		cut = slices.DeleteFunc(cut, func(r routeProxy) bool { return c.Servers[r.from] != s && c.Servers[r.to] != s })
	}
	if len(cut) == 0 {
		panic("natstest: Partition needs a server of a cluster from StartPartitionable")
	}
	for _, r := range cut {
		cutRoute(r.Proxy)
	}
	return func() {
		for _, r := range cut {
			r.Accept()
			r.Release()
			r.holdsOnlyRaft.Store(false)
		}
	}
}
