// Package routegate keeps two clusters with the same name and secret apart.
//
// nats-server lets a program judge the routes that it accepts, but their handshake has no field for an identity that
// a plain nats-server would tolerate. Whenever a server dials a route, it therefore sends a greeting to the same address: a
// second handshake, with its identity in a field that nats-server ignores. The other server holds the route until the
// greeting has arrived.
//
// The greeting is a CONNECT with the route's credentials and the name "greeting". Its field sig holds a JSON object with
// process (the server ID in the handshake of the route), server, cluster, server_id and cluster_id. It can instead hold a
// question, which the other server answers by accepting or refusing the connection: see probe.go, vacancy.go and
// standin.go.
package routegate

import (
	"context"
	"crypto/subtle"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/embedded/internal/natsimpl/timers"
	"github.com/catga/catga-go/internal/natsio/resolve"
	"github.com/catga/catga-go/internal/wire"
)

// holdTimeout is how long a route waits for a greeting. It is short, because the server that has dialed uses it already.
const holdTimeout = time.Second

// Config describes the routes of a server.
type Config struct {
	Identity     Identity          // at the start
	User, Secret string            // Without a Secret, any credentials are accepted.
	TLS          *tls.Config       // nil for plaintext
	Peers        []string          // the addresses of the routes, with the hosts for which their certificates are valid
	Names        *resolve.Resolver // resolves the hosts of the peers
	// OnRefusal is called with the reason whenever this server or another one refuses a greeting.
	OnRefusal func(addr, reason string)
	// OnUnchecked is called when a server is admitted although neither side has judged the identity of the other.
	OnUnchecked func(addr string)
}

// Gate implements server.Authentication for routes. Its methods are safe for concurrent use.
type Gate struct {
	cfg      Config
	srv      *server.Server
	lifetime context.Context
	cancel   context.CancelFunc
	greeters sync.WaitGroup
	canWrite atomic.Pointer[func() bool]

	mu       sync.Mutex
	identity Identity
	peers    map[string]peer // by the ID that nats-server gives each process
	changed  chan struct{}   // closed and replaced on each change
	greeting map[string]bool // the addresses that are being greeted; true if one was dialed again meanwhile
	namesake string          // see FindNamesake
}

// New returns a gate, which the caller must close.
func New(ctx context.Context, cfg Config) *Gate {
	g := &Gate{cfg: cfg, identity: cfg.Identity, peers: map[string]peer{}, changed: make(chan struct{}), greeting: map[string]bool{}}
	g.lifetime, g.cancel = context.WithCancel(context.WithoutCancel(ctx))
	return g
}

// Attach must be called before the server starts.
func (g *Gate) Attach(srv *server.Server) { g.srv = srv }

// Close refuses the routes that wait, and stops greeting.
func (g *Gate) Close() {
	g.update(g.cancel)
	g.greeters.Wait()
}

// Identity returns the identity of this server.
func (g *Gate) Identity() Identity {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.identity
}

// SetClusterID applies to the routes that are dialed from now on.
func (g *Gate) SetClusterID(id string) { g.update(func() { g.identity.ClusterID = id }) }

func (g *Gate) update(change func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	change()
	close(g.changed)
	g.changed = make(chan struct{})
}

func (g *Gate) updatePeer(process string, change func(*peer)) {
	g.update(func() {
		p := g.peers[process]
		change(&p)
		g.peers[process] = p
	})
}

// Check judges a handshake on the route port.
func (g *Gate) Check(c server.ClientAuthentication) bool {
	opts := c.GetOpts()
	hasSecret := opts.Username == g.cfg.User && subtle.ConstantTimeCompare([]byte(opts.Password), []byte(g.cfg.Secret)) == 1
	switch {
	case g.cfg.Secret != "" && !hasSecret:
		g.reportRefusal(c, WrongSecret.Explain(g.Identity()))
		return false
	case opts.Name == greeterName && opts.Sig == stockTimersQuestion:
		return timers.Current() == wire.StockElectionTimeout
	case opts.Name == greeterName && strings.HasPrefix(opts.Sig, vacancyQuestion):
		names := strings.Split(strings.TrimPrefix(opts.Sig, vacancyQuestion), " ")
		return !g.isCompleteWithout(names[0], names[1:])
	case opts.Name == greeterName && strings.HasPrefix(opts.Sig, standInQuestion):
		return g.canStandIn(strings.TrimPrefix(opts.Sig, standInQuestion))
	case opts.Name == greeterName:
		return g.acceptGreeting(c)
	case opts.Name == g.srv.ID(): // nats-server closes a route to itself.
		return true
	}
	return g.admitRoute(opts.Name, c.RemoteAddress())
}

func (g *Gate) acceptGreeting(c server.ClientAuthentication) bool {
	var hello greeting
	if json.Unmarshal([]byte(c.GetOpts().Sig), &hello) != nil { // It only tests the secret.
		return true
	}
	g.updatePeer(hello.Process, func(p *peer) { p.identity = &hello.Identity })
	conflict := findConflict(g.Identity(), hello.Identity, g.listRouted())
	if conflict != "" {
		g.reportRefusal(c, conflict)
	}
	return conflict == ""
}

func (g *Gate) reportRefusal(c server.ClientAuthentication, reason string) {
	if addr := c.RemoteAddress(); addr != nil {
		g.cfg.OnRefusal(hostOf(addr.String()), reason)
	}
}

func (g *Gate) admitRoute(process string, addr net.Addr) bool {
	// A slow greeting must not turn its own route into that of a plain nats-server, so the wait does not count.
	dialed := time.Now()
	g.updatePeer(process, func(p *peer) {
		if p.firstDialed.IsZero() {
			p.firstDialed = dialed
		}
	})
	ctx, cancel := context.WithTimeout(g.lifetime, holdTimeout)
	defer cancel()
	for {
		g.mu.Lock()
		own, p, changed := g.identity, g.peers[process], g.changed
		g.mu.Unlock()
		if verdict := judgeRoute(own, p, g.listRouted(), dialed); verdict != unanswered {
			var wasAdmitted bool
			g.updatePeer(process, func(p *peer) { wasAdmitted, p.isAdmitted = p.isAdmitted, verdict == accepted })
			if verdict == accepted && p.isUnchecked() && !wasAdmitted {
				g.cfg.OnUnchecked(fmt.Sprint(addr))
			}
			return verdict == accepted
		}
		select {
		case <-changed:
		case <-ctx.Done():
			if p.isUnchecked() { // The other server may not recognize the notices of its nats-server, and then neither may this one.
				g.greetPeers()
			}
			return false
		}
	}
}

// listRouted returns the connected servers that have greeted this one.
func (g *Gate) listRouted() (routed []Identity) {
	routes, err := g.srv.Routez(nil)
	if err != nil {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, r := range routes.Routes {
		if p := g.peers[r.RemoteID]; p.identity != nil && p.answer != refused {
			routed = append(routed, *p.identity)
		}
	}
	return routed
}

// findReachedServers returns the names of this server and of those to which it has any route.
func (g *Gate) findReachedServers() map[string]bool {
	reached := map[string]bool{g.srv.Name(): true}
	routes, err := g.srv.Routez(nil)
	if err != nil {
		return reached
	}

	for _, r := range routes.Routes {
		reached[r.RemoteName] = true
	}
	return reached
}
