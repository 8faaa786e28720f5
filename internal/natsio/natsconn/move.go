package natsconn

import (
	"cmp"
	"context"
	"math/rand/v2"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats.go"
)

// A client checks another server before it moves there. Reconnecting blindly would make all clients hop while no server
// has a quorum, which is when the servers can least afford to restore subscriptions.

// scoutName is the name of a connection that tries another server, as that server lists it.
const scoutName = "catga quorum check"

// mover holds the state with which a connection changes its server on purpose.
type mover struct {
	options   nats.Options // as they were before the dialer was installed
	searching sync.Mutex
	// advertised remembers the URLs of the other servers. A server that loses its routes stops advertising its peers,
	// so nats.go forgets them just when the connection needs to move.
	advertised atomic.Pointer[[]string]
	next       atomic.Pointer[destination] // of the next attempt to reconnect
}

// destination is a way to reach a server.
type destination struct {
	url  string // a configured URL, which supplies the credentials and the name to verify
	addr string // the host:port to dial instead of that in the URL, or ""
}

// newMover returns nil if the options rule out a move.
func newMover(o *nats.Options) *mover {
	if o.InProcessServer != nil || o.ReconnectToServerCB != nil || !o.AllowReconnect {
		return nil
	}

	m := &mover{options: *o}
	o.DiscoveredServersCB = func(nc *nats.Conn) {
		m.recordAdvertised(nc)
		if m.options.DiscoveredServersCB != nil {
			m.options.DiscoveredServersCB(nc)
		}
	}
	return m
}

func (m *mover) recordAdvertised(nc *nats.Conn) {
	if m != nil {
		m.advertised.Store(new(nc.DiscoveredServers()))
	}
}

// listDestinations returns the configured servers and then the advertised ones, each in random order.
func (m *mover) listDestinations(nc *nats.Conn) (all []destination) {
	advertised := slices.Concat(nc.DiscoveredServers(), *m.advertised.Load())
	slices.Sort(advertised)
	advertised = slices.Compact(advertised)

	for _, u := range parseShuffled(nc.Servers()) { // The program may have replaced the pool.
		i := slices.IndexFunc(m.options.Servers, func(text string) bool { return isSameServer(text, u) })
		if i >= 0 {
			all = append(all, destination{url: m.options.Servers[i]})
		} else if !slices.Contains(advertised, u.String()) {
			all = append(all, destination{url: u.String()})
		}
	}

	if len(all) == 0 {
		return nil
	}
	if len(all) == 1 { // A load balancer may choose another server the second time.
		all = append(all, all[0])
	}
	for _, u := range parseShuffled(advertised) {
		all = append(all, destination{url: all[0].url, addr: u.Host})
	}
	return all
}

func parseShuffled(urls []string) (parsed []*url.URL) {
	for _, i := range rand.Perm(len(urls)) {
		if u, err := parseURL(urls[i]); err == nil {
			parsed = append(parsed, u)
		}
	}
	return parsed
}

// connectElsewhere opens a connection to another server in the cluster of nc, or returns nil.
func (d *dialer) connectElsewhere(ctx context.Context, nc *nats.Conn) (*nats.Conn, destination) {
	for _, to := range d.mover.listDestinations(nc) {
		if ctx.Err() != nil {
			break
		}

		o := DeriveOptions(d.mover.options, scoutName)
		o.Servers = []string{to.url}
		o.IgnoreDiscoveredServers = true
		scoutDialer := installDialer(ctx, &o, d.names)
		scoutDialer.redirect.Store(&to.addr)
		scoutDialer.offers.prefersAddrs.Store(d.offers.prefersAddrs.Load())

		scout, err := connectOnce(ctx, o)
		if err != nil {
			continue
		}
		if scout.ConnectedServerId() != nc.ConnectedServerId() && scout.ConnectedClusterName() == nc.ConnectedClusterName() {
			return scout, destination{url: to.url, addr: scoutDialer.current.Load().addr} // A name can have several addresses.
		}
		scout.Close()
	}
	return nil, destination{}
}

// moveTo breaks a socket, unless it was replaced meanwhile. To nats.go and to the other nodes, that is an ordinary
// disconnect. The lifelines of the process stay open, so nobody can take it for an exit.
func (d *dialer) moveTo(from *socket, to destination) {
	if d.current.Load() == from {
		d.mover.next.Store(&to)
		from.abort(errNoQuorum)
	}
}

// takeDestination returns the entry of the pool for a pending move, or nil, and directs the next dial to its address.
func (d *dialer) takeDestination(pool []nats.Server) *nats.Server {
	if d.mover == nil {
		return nil
	}
	to := d.mover.next.Swap(nil)
	if to == nil {
		return nil
	}

	i := slices.IndexFunc(pool, func(s nats.Server) bool { return isSameServer(to.url, s.URL) })
	if i < 0 {
		return nil
	}
	d.redirect.Store(&to.addr)
	return &pool[i]
}

// applyRedirect returns the host:port that one dial uses in place of that in its URL.
func (d *dialer) applyRedirect(hostPort string) string {
	if addr := d.redirect.Swap(nil); addr != nil {
		return cmp.Or(*addr, hostPort)
	}
	return hostPort
}
