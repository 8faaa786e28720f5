package embedded

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/embedded/internal/failure"
	"github.com/catga/catga-go/embedded/internal/instance"
	"github.com/catga/catga-go/embedded/internal/peering"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/natsconn"
)

// This file connects a copy that runs no server to the servers in Cluster.Peers.

const (
	// discoveryInterval is the delay between two searches for the servers, while a client has none.
	discoveryInterval = 500 * time.Millisecond
	// clientAttemptTimeout bounds an attempt to connect, after which the servers may have other addresses.
	clientAttemptTimeout = 10 * time.Second
	// leaderTimeout bounds a request to the leader of the cluster. It is short because an election drops requests.
	leaderTimeout = 2 * time.Second
)

var errNoClientAddr = errors.New("no server accepts clients from other machines: " +
	"unless they are still starting, set Addr (CATGA_ADDR) to :4222 on all copies")

// client knows how to reach the servers of a cluster.
type client struct {
	set  settings
	spec instance.Spec
	opts []nats.Option
	urls atomic.Pointer[[]string] // from the latest search that has found any
}

func newClient(set settings, opts []nats.Option) *client {
	return &client{set: set, spec: set.describeServer(), opts: withLogOption(set.Log, opts)}
}

func (c *client) findServers(ctx context.Context) peering.Discovery {
	found := peering.Discover(ctx, c.spec)
	if urls := found.ListURLs(); len(urls) > 0 {
		c.urls.Store(&urls)
	}
	return found
}

// awaitCluster connects once the cluster has a leader. Like a server, it waits for as long as ctx allows.
func (c *client) awaitCluster(ctx context.Context, whyClient string) (*Server, error) {
	waiter := failure.NewWaiter(c.spec.Loud, ErrNotReady.Error())
	reason := "no server has responded yet"
	var hidden stopwatch
	for {
		found := c.findServers(ctx)
		absence := found.Explain(c.set.Cluster.Name)
		if found.IsRefused() {
			return nil, failure.Errorf(ErrConfig, "%s", absence)
		}
		s, err := c.connect(ctx, found)
		if !errors.Is(err, ErrNotReady) {
			return s, err
		}
		// A server also hides its address while it checks or fills its directory.
		isHidden := absence == "" && errors.Is(err, errNoClientAddr)
		mayBeFilling := c.set.Cluster.Grow || c.set.RestoreFrom != ""
		if hidden.observe(isHidden) > usualStartTime && c.set.hidesClientAddr() && !mayBeFilling {
			return nil, failure.Wrap(ErrConfig, errNoClientAddr)
		}
		if ctx.Err() == nil { // An interrupted attempt explains nothing.
			reason = cmp.Or(absence, err.Error())
		}
		explain := func() string { return reason + "; " + whyClient + ", so this copy is a client" }
		if err := waiter.Pause(ctx, discoveryInterval, explain); err != nil {
			return nil, err
		}
	}
}

// connect makes one attempt. The error wraps ErrNotReady if a later one can succeed.
func (c *client) connect(ctx context.Context, found peering.Discovery) (*Server, error) {
	s, err := c.dial(ctx, found)
	if err != nil {
		return nil, err
	}
	if !hasLeader(ctx, s.conn) {
		discardConn(s.conn)
		return nil, failure.Errorf(ErrNotReady, "the cluster has no leader")
	}
	go s.run()
	return s, nil
}

// dial returns a Server that has its connection, and does not run yet.
func (c *client) dial(ctx context.Context, found peering.Discovery) (_ *Server, err error) {
	if len(found.ListURLs()) == 0 {
		return nil, failure.Wrap(ErrNotReady, errNoClientAddr)
	}
	ctx, cancel := context.WithTimeout(ctx, clientAttemptTimeout)
	defer cancel()
	s := newServer(nil, "", c.opts)
	s.client = c
	s.extras = natsconn.Extras{Names: c.spec.Names, Token: c.set.Token, OldToken: c.set.OldToken}
	s.conn, err = s.openConn(ctx, nil)
	switch {
	case err == nil:
	case ctx.Err() != nil:
		return nil, failure.Wrap(ErrNotReady, err)
	default:
		return nil, fmt.Errorf("%w (a copy that is a client needs %s)", err, c.describeCredentials())
	}
	return s, nil
}

// discardConn closes a connection that the program has never seen, without calling its handlers.
func discardConn(nc *nats.Conn) {
	nc.SetClosedHandler(nil)
	nc.SetDisconnectErrHandler(nil)
	nc.Close()
}

// hasLeader reports whether the leader of the cluster responds, or true if the NATS user may not ask.
func hasLeader(ctx context.Context, nc *nats.Conn) bool {
	if !access.Allows(ctx, nc, "$JS.API.INFO") {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	js, _ := jetstream.New(nc) // Only options can make it fail.
	_, err := js.AccountInfo(ctx)
	return err == nil || access.PublishDenied(nc, "$JS.API.INFO") != nil
}

// addCredentials is the last option of a connection. It takes from the Config what the caller's options have left open.
func (c *client) addCredentials(o *nats.Options) error {
	hasUser := o.User != "" || o.UserInfo != nil || o.Nkey != "" || o.UserJWT != nil
	if !hasUser && o.TokenHandler == nil {
		o.Token = cmp.Or(o.Token, c.set.Token)
	}
	if c.set.TLS != nil {
		o.Secure = true
		o.TLSConfig = cmp.Or(o.TLSConfig, c.set.TLS)
	}
	return nil
}

func (c *client) describeCredentials() string {
	login := "the Token (CATGA_TOKEN) of the servers"
	if len(c.set.Users) > 0 {
		login = "one of Users as an option of DialOrStart, such as nats.UserInfo"
	}
	if c.set.TLS == nil {
		return login
	}
	return login + ", and RootCAs and any client certificate in Config.TLS or in the option nats.Secure"
}

// joinURLs returns the URLs for a new connection. An existing one, which may be nil, can have learned a newer address.
func (c *client) joinURLs(existing *nats.Conn) string {
	urls := *c.urls.Load()
	if current := existing.ConnectedUrl(); current != "" && !slices.Contains(urls, current) {
		urls = append(slices.Clone(urls), current)
	}
	return strings.Join(urls, ",")
}

// followServers searches again while a connection is down, because the servers can return with other client addresses.
func (s *Server) followServers() {
	for natsio.Sleep(s.lifetime, discoveryInterval) {
		s.mu.Lock()
		conns := append(slices.Clone(s.conns), s.conn)
		s.mu.Unlock()
		if !slices.ContainsFunc(conns, (*nats.Conn).IsReconnecting) {
			continue
		}
		urls := s.client.findServers(s.lifetime).ListURLs()
		for _, nc := range conns {
			isNew := func(url string) bool { return !slices.Contains(nc.Servers(), url) }
			if slices.ContainsFunc(urls, isNew) && nc.IsReconnecting() {
				_ = nc.SetServerPool(urls) // It fails only if the connection is closed.
			}
		}
	}
}
