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
	// firstLimit bounds DialOrStart if its ctx has no deadline. The place of a killed server without a directory is free
	// by then.
	firstLimit = 20 * time.Second
	// dialLimit bounds an attempt to connect, after which Redis may know another server.
	dialLimit = time.Second
	pause     = 50 * time.Millisecond
)

// Server is an embedded.Server that others find through Redis, or a connection to one.
type Server struct {
	*embedded.Server
	release func() // gives up what the Server has in Redis
}

// Close closes the embedded.Server. If it ran in this process and has no directory, another process may start one at once.
func (s *Server) Close() error {
	err := s.Server.Close()
	s.release()
	return err
}

// DialOrStart connects to the NATS server that another process has registered in Redis at address. If there is none, it
// starts one in this process and registers it. With cfg.Cluster, the first three processes start one each, or as many as
// Cluster.Servers says. They form a cluster when all of them are there, and need no Peers.
//
// If a server ends, its clients wait until it is back, also at another address. Only a process with the same cfg.Dir can
// bring it back, for three days. Without a Dir its messages are lost with it, and the next process starts a new one.
//
// These fields of cfg may be empty: Addr and Cluster.Addr are free ports where this machine reaches Redis, and Token and
// Cluster.Secret are a random password that Redis keeps. So anyone who can read Redis can connect.
//
// DialOrStart waits for Redis and for a server until ctx ends, or for 20 s if ctx has no deadline. It waits for the other
// servers of a new cluster as embedded.Start does. If address is empty, it is embedded.DialOrStart.
//
// Errors: those of embedded.DialOrStart and of go-redis.
func DialOrStart(ctx context.Context, address string, cfg embedded.Config, opts ...nats.Option) (*Server, error) {
	if strings.TrimSpace(address) == "" {
		srv, err := embedded.DialOrStart(ctx, "", cfg, opts...)
		if err != nil {
			return nil, err
		}
		return &Server{Server: srv, release: func() {}}, nil
	}
	reg, err := open(address, cfg)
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
		limited, cancel = context.WithTimeout(ctx, firstLimit)
		defer cancel()
	}
	name := savedName(r.cfg.Dir)
	last := errors.New("no server is registered")
	for {
		place, err := r.claim(limited, name)
		switch {
		case err != nil && (!temporary(err) || limited.Err() != nil):
			return nil, explain(err)
		case err != nil:
			last = explain(err)
		case place != nil:
			s, err := r.start(ctx, place, opts)
			if !errors.Is(err, embedded.ErrDirLocked) || name == "" && r.cfg.Cluster.Name != "" { // each server needs its own
				return s, err
			}
			name = "" // another process runs the server of this directory
		default:
			srv, err := r.dial(limited, opts)
			if err == nil {
				return &Server{Server: srv, release: func() { _ = r.db.Close() }}, nil
			}
			if errors.Is(err, nats.ErrAuthorization) { // waiting does not help
				return nil, err
			}
			last = err
		}
		select {
		case <-time.After(pause):
		case <-limited.Done():
			return nil, fmt.Errorf("%w: %w", context.Cause(limited), last)
		}
	}
}

// dial connects to a registered server.
func (r *registry) dial(ctx context.Context, opts []nats.Option) (*embedded.Server, error) {
	urls := r.urls()
	if len(urls) == 0 {
		return nil, errors.New("the process that starts the server is not ready")
	}
	own := []nats.Option{nats.SetCustomDialer(r)}
	switch {
	case r.cfg.Token != "":
		own = append(own, nats.Token(r.cfg.Token))
	case len(r.cfg.Users) == 0:
		own = append(own, nats.TokenHandler(r.password))
	}
	ctx, cancel := context.WithTimeout(ctx, dialLimit)
	defer cancel()
	srv, err := embedded.DialOrStart(ctx, strings.Join(urls, ","), r.cfg, append(own, opts...)...)
	if errors.Is(err, nats.ErrNoServers) {
		err = fmt.Errorf("the server that %s names does not answer: start its process again, or delete the key if its data is lost: %w", r.keys[0], err)
	}
	return srv, err
}

// start starts the server for a place.
func (r *registry) start(ctx context.Context, p *place, opts []nats.Option) (*Server, error) {
	life, end := context.WithCancel(context.WithoutCancel(ctx))
	var kept sync.WaitGroup
	kept.Go(func() { r.keep(life, p) })
	srv, err := r.launch(ctx, p, opts)
	if err != nil {
		end()
		kept.Wait()
		if p.ttl == memoryTTL {
			r.leave(p)
		}
		return nil, err
	}
	kept.Go(func() {
		<-srv.Done()
		end()
	})
	return &Server{Server: srv, release: sync.OnceFunc(func() {
		kept.Wait() // the server has ended
		if r.cfg.Dir == "" {
			r.leave(p)
		}
		_ = r.db.Close()
	})}, nil
}

// launch starts the server and registers its URL. In a cluster, it first waits for the addresses of the others.
func (r *registry) launch(ctx context.Context, p *place, opts []nats.Option) (*embedded.Server, error) {
	cfg := r.cfg
	cfg.Name = p.entry.Name
	cfg.Addr = cmp.Or(cfg.Addr, net.JoinHostPort(r.host, "0"))
	if len(cfg.Users) == 0 {
		cfg.Token = cmp.Or(cfg.Token, p.entry.Secret)
	}
	if cfg.Cluster.Name != "" {
		if err := r.meet(ctx, p, &cfg.Cluster); err != nil {
			return nil, err
		}
	}
	srv, err := embedded.Start(ctx, cfg, opts...)
	if err != nil {
		return nil, err
	}
	u, err := url.Parse(srv.ClientURL())
	if err == nil {
		u.Host = r.reachable(cfg.Addr, u.Port())
		err = r.register(ctx, p, func(p *place) {
			p.entry.URL = u.String()
			if cfg.Dir != "" {
				p.ttl = diskTTL
			}
		})
	}
	if err != nil {
		return nil, errors.Join(explain(err), srv.Close())
	}
	return srv, nil
}

// meet registers where the others reach this server, and waits for all of them.
func (r *registry) meet(ctx context.Context, p *place, c *embedded.Cluster) error {
	_, port, _ := net.SplitHostPort(cmp.Or(c.Addr, p.entry.Route))
	if c.Addr == "" || port == "0" {
		l, err := net.Listen("tcp", net.JoinHostPort(r.host, cmp.Or(port, "0")))
		if err != nil { // while the server was down, another program got its port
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
	route := r.reachable(c.Addr, port)
	if err := r.register(ctx, p, func(p *place) { p.entry.Route = route }); err != nil {
		return explain(err)
	}
	for said := false; ; said = true {
		all, err := r.read(ctx)
		c.Peers = nil
		for _, e := range all {
			if e.Route != "" {
				c.Peers = append(c.Peers, e.Route)
			}
		}
		if err == nil && len(c.Peers) == len(r.keys) {
			return nil
		}
		if !said && r.cfg.Log != nil {
			r.cfg.Log.Info("redis: the cluster of NATS servers begins when all are there", "cluster", c.Name, "servers", len(r.keys))
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return fmt.Errorf("%w: %d of %d servers of the cluster %q are there: start the others", context.Cause(ctx), len(c.Peers), len(r.keys), c.Name)
		}
	}
}

// reachable returns the address under which other machines reach a listener.
func (r *registry) reachable(listen, port string) string {
	host, _, _ := net.SplitHostPort(listen)
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		host = r.host
	}
	return net.JoinHostPort(host, port)
}
