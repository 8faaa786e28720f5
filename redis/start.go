package redis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/embedded"
)

const (
	// defaultStartTimeout limits DialOrStart if its context has no deadline. It exceeds memoryTTL, so the key of a
	// crashed in-memory server expires in time.
	defaultStartTimeout = 20 * time.Second
	// dialTimeout limits one connection attempt, after which Redis is asked for the address again.
	dialTimeout  = time.Second
	pollInterval = 50 * time.Millisecond
)

// Server is either an embedded NATS server that is registered in Redis, or a connection to such a server in another
// process. Its Embedded method reports which.
type Server struct {
	*embedded.Server
	release func() // releases the registration and closes the Redis client
}

// Close closes the underlying [embedded.Server]. If that was an in-memory server in this process, Close also removes
// its registration, so that another process can start a server immediately.
func (s *Server) Close() error {
	err := s.Server.Close()
	s.release()
	return err
}

// DialOrStart connects to the NATS server that another process has registered in the Redis at address, which is
// host:port or a URL such as redis://user:password@localhost:6379/0. If no server is registered, it starts one in this
// process and registers it. If cfg.Cluster.Name is set, the first three processes (or Cluster.Servers of them) each
// start a server. The servers form a NATS cluster once all of them have registered; Cluster.Peers is not needed.
//
// When a server stops, its clients wait for it to return and follow it to a new address. For 72 hours, only a process
// with the same cfg.Dir can take its place. Without a Dir, the server's messages are lost with it, and the next process
// starts a new server.
//
// By default, cfg.Addr and Cluster.Addr are free ports on the interface through which this machine reaches Redis, and
// cfg.Token and Cluster.Secret are a random password that is stored in Redis. Anyone who can read Redis can then
// connect to NATS. Set Token and Secret to keep the passwords out of Redis, and set both addresses behind a firewall.
// While you rotate a Token, clients try cfg.OldToken too.
//
// DialOrStart waits for Redis and for a server until ctx is done, or for 20 seconds if ctx has no deadline. It waits
// for the other servers of a new cluster as [embedded.Start] does. If address is empty, it behaves like
// [embedded.DialOrStart]. Redis Cluster is not supported.
//
// The returned error wraps an error of embedded.DialOrStart or of go-redis.
func DialOrStart(ctx context.Context, address string, cfg embedded.Config, opts ...nats.Option) (*Server, error) {
	if strings.TrimSpace(address) == "" {
		srv, err := embedded.DialOrStart(ctx, "", cfg, opts...)
		if err != nil {
			return nil, err
		}
		return &Server{Server: srv, release: func() {}}, nil
	}
	reg, err := openRegistry(address, cfg)
	if err != nil {
		return nil, fmt.Errorf("redis: dial or start: %w", err)
	}
	s, err := reg.dialOrStart(ctx, opts)
	if err != nil {
		_ = reg.db.Close()
		return nil, fmt.Errorf("redis: dial or start: %w", err)
	}
	return s, nil
}

func (r *registry) dialOrStart(ctx context.Context, opts []nats.Option) (*Server, error) {
	limited := ctx
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(ctx, defaultStartTimeout)
		defer cancel()
	}
	name := readServerName(r.cfg.Dir)
	lastErr := errors.New("no server is registered")
	for {
		reg, err := r.claimKey(limited, name)
		switch {
		case err != nil && (!isTemporary(err) || limited.Err() != nil):
			return nil, addAdvice(err)
		case err != nil:
			lastErr = addAdvice(err)
		case reg != nil:
			s, err := r.startServer(ctx, reg, opts)
			// Each server of a cluster needs its own directory, so there a locked one is an error.
			if !errors.Is(err, embedded.ErrDirLocked) || name == "" && r.cfg.Cluster.Name != "" {
				return s, err
			}
			name = "" // Another process is running this directory's server; connect to it.
		default:
			srv, err := r.dialRegistered(limited, opts)
			if err == nil {
				return &Server{Server: srv, release: func() { _ = r.db.Close() }}, nil
			}
			if errors.Is(err, nats.ErrAuthorization) { // Retrying cannot fix a wrong password.
				return nil, err
			}
			lastErr = err
		}
		select {
		case <-time.After(pollInterval):
		case <-limited.Done():
			return nil, fmt.Errorf("%w: %w", context.Cause(limited), lastErr)
		}
	}
}

// dialRegistered connects to one of the registered servers.
func (r *registry) dialRegistered(ctx context.Context, opts []nats.Option) (*embedded.Server, error) {
	urls := r.serverURLs()
	if len(urls) == 0 {
		return nil, errors.New("the NATS server in another process is still starting")
	}
	own := []nats.Option{nats.SetCustomDialer(r)}
	switch {
	case r.cfg.Token != "":
		own = append(own, nats.Token(r.cfg.Token))
	case len(r.cfg.Users) == 0:
		own = append(own, nats.TokenHandler(r.currentSecret))
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	srv, err := embedded.DialOrStart(ctx, strings.Join(urls, ","), r.cfg, append(own, opts...)...)
	if errors.Is(err, nats.ErrNoServers) {
		err = fmt.Errorf("the NATS server registered under %s is not responding: "+
			"restart its process, or delete the key if its data is lost: %w", r.keys[0], err)
	}
	return srv, err
}

// startServer starts the server for a claimed key and renews the registration for as long as the server runs.
func (r *registry) startServer(ctx context.Context, p *registration, opts []nats.Option) (*Server, error) {
	life, stopRenewal := context.WithCancel(context.WithoutCancel(ctx))
	var renewal sync.WaitGroup
	presence := r.subscribePresence(ctx, p.key)
	renewal.Go(func() { r.renewRegistration(life, p, presence) })
	srv, err := r.launchAndRegister(ctx, p, opts)
	if err != nil {
		stopRenewal()
		renewal.Wait()
		if p.ttl == memoryTTL {
			r.releaseRegistration(p)
		}
		return nil, err
	}
	renewal.Go(func() {
		<-srv.Done()
		stopRenewal()
	})
	return &Server{Server: srv, release: sync.OnceFunc(func() {
		renewal.Wait() // Renewal stops when the server does.
		if r.cfg.Dir == "" {
			r.releaseRegistration(p)
		}
		_ = r.db.Close()
	})}, nil
}

// launchAndRegister starts the server and registers its client URL. A clustered server first waits for its peers'
// addresses.
func (r *registry) launchAndRegister(ctx context.Context, p *registration, opts []nats.Option) (*embedded.Server, error) {
	cfg := r.cfg
	cfg.Name = p.entry.Name
	cfg.Addr = cmp.Or(cfg.Addr, net.JoinHostPort(r.host, "0"))
	if len(cfg.Users) == 0 {
		cfg.Token = cmp.Or(cfg.Token, p.entry.Secret)
	}
	if cfg.Cluster.Name != "" {
		if err := r.awaitPeers(ctx, p, &cfg.Cluster); err != nil {
			return nil, err
		}
	}
	srv, err := embedded.Start(ctx, cfg, opts...)
	if err != nil {
		return nil, err
	}
	u, err := url.Parse(srv.ClientURL())
	if err == nil {
		u.Host = r.advertisedAddr(cfg.Addr, u.Port())
		err = r.updateRegistration(ctx, p, func(p *registration) {
			p.entry.URL = u.String()
			if cfg.Dir != "" {
				p.ttl = diskTTL
			}
		})
	}
	if err != nil {
		return nil, errors.Join(addAdvice(err), srv.Close())
	}
	return srv, nil
}

// awaitPeers registers this server's route address, waits until every peer has done the same, and fills in c.Peers.
func (r *registry) awaitPeers(ctx context.Context, p *registration, c *embedded.Cluster) error {
	_, port, _ := net.SplitHostPort(cmp.Or(c.Addr, p.entry.Route))
	if c.Addr == "" || port == "0" {
		l, err := net.Listen("tcp", net.JoinHostPort(r.host, cmp.Or(port, "0")))
		if err != nil { // Another program took the port while the server was down.
			l, err = net.Listen("tcp", net.JoinHostPort(r.host, "0"))
		}
		if err != nil {
			return err
		}
		_, port, _ = net.SplitHostPort(l.Addr().String())
		_ = l.Close()
	}
	c.Addr = cmp.Or(c.Addr, net.JoinHostPort(r.host, port))
	c.Secret = cmp.Or(c.Secret, p.entry.Secret)
	route := r.advertisedAddr(c.Addr, port)
	if err := r.updateRegistration(ctx, p, func(p *registration) { p.entry.Route = route }); err != nil {
		return addAdvice(err)
	}
	for logged := false; ; logged = true {
		all, err := r.readEntries(ctx)
		c.Peers = nil
		for _, e := range all {
			if e.Route != "" {
				c.Peers = append(c.Peers, e.Route)
			}
		}
		if err == nil && len(c.Peers) == len(r.keys) {
			return nil
		}
		if !logged && r.cfg.Log != nil {
			r.cfg.Log.Info("redis: waiting for all NATS servers to register", "cluster", c.Name, "servers", len(r.keys))
		}
		select {
		case <-time.After(pollInterval):
		case <-ctx.Done():
			return fmt.Errorf("%w: only %d of %d servers of cluster %q have registered: start the others",
				context.Cause(ctx), len(c.Peers), len(r.keys), c.Name)
		}
	}
}

// advertisedAddr returns the address at which other machines can reach a listener.
func (r *registry) advertisedAddr(listen, port string) string {
	host, _, _ := net.SplitHostPort(listen)
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		host = r.host
	}
	return net.JoinHostPort(host, port)
}
