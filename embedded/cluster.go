package embedded

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/setting"
)

// Cluster makes a server one of three or five that replicate their streams. Use the same Cluster on all of them; any
// further processes connect as clients. The zero value means a standalone server.
type Cluster struct {
	// Name is the name of the NATS cluster: 1 to 64 characters from A-Z, a-z, 0-9, _ and -. If it is empty, clustering
	// is off.
	Name string

	// Addr is the host:port on which this server accepts its peers, usually :6222. An empty host means all interfaces.
	// The port must match this server's entry in Peers.
	Addr string

	// Peers lists the host:port of all three or five servers, including this one. Alternatively it holds a single entry
	// whose DNS name resolves to all of them, such as a headless Kubernetes Service (see Servers).
	Peers []string

	// Servers is the initial size of the cluster. The default is len(Peers), or 3 if Peers is a single DNS name. A
	// server with an empty directory waits until that name resolves to this many addresses.
	Servers int

	// Secret is the password with which the servers authenticate to each other. Without TLS it is sent in plaintext. It
	// may be empty only if TLS is set, or if Addr and all Peers are loopback addresses.
	Secret string

	// OperatorPassword lets an operator remove lost servers from outside the process, with "catga remove --user
	// operator" or with package admin. It adds the user "operator" to the NATS system account, which controls the
	// servers and has no streams. Keep it apart from Config.Token and Config.Users, which do not give that access. It
	// can be a bcrypt hash from "nats server passwd". If it is empty, there is no such user.
	OperatorPassword string

	// TLS enables mutual TLS between the servers, and needs Certificates, RootCAs and ClientCAs. Do not modify it after
	// Start.
	TLS *tls.Config

	// Grow turns a standalone server into a cluster. Set it on all servers: the one whose Dir holds the standalone data
	// copies every stream and consumer to the cluster, with three replicas. That server may get a new Name, and needs
	// free space for a second copy of its data. No Start returns, and no client can connect, until the copy is complete.
	//
	// After a crash, start the servers again with Grow: an incomplete copy is repeated. Until it is complete, the
	// directory also still starts as a standalone server. Afterwards Grow has no effect, and can stay set.
	//
	// Start returns [ErrDirMode] if two directories have data of their own, and logs a warning if none has.
	Grow bool
}

const (
	minServers = 3
	// routeUser is the user name that goes with Cluster.Secret, because nats-server requires one.
	routeUser = "catga"
	// resolveInterval is the delay between two lookups of the DNS name in Peers.
	resolveInterval = 250 * time.Millisecond
	// routeErrorInterval is the number of failed connection attempts to a peer per logged error. nats-server makes one
	// attempt per second.
	routeErrorInterval = 600
)

// isEnabled reports whether the server is clustered.
func (c Cluster) isEnabled() bool { return c.Name != "" }

// validate returns a copy of c with defaults applied, and the parsed Addr.
func (c Cluster) validate(problem, warn func(format string, args ...any)) (_ Cluster, host string, port int) {
	if !isValidName(c.Name) {
		problem("Cluster.Name %.200q must be 1 to %d characters from A-Z a-z 0-9 _ -", c.Name, maxNameLen)
	}
	host, port, err := splitAddr(c.Addr)
	if err != nil || port == 0 {
		problem("Cluster.Addr %.200q is not a host:port with this server's port in Peers: use :6222", c.Addr)
	}
	for i, p := range c.Peers {
		if slices.Contains(c.Peers[:i], p) {
			problem("Cluster.Peers contains %.200q twice", p)
		}
		if h, n, err := splitAddr(p); err != nil || h == "" || n == 0 {
			problem("Cluster.Peers has %.200q, which is not host:port: use nats-1.example.com:6222", p)
		}
	}
	isDNSName := len(c.Peers) == 1 && net.ParseIP(hostOf(c.Peers[0])) == nil
	if len(c.Peers) < minServers && !isDNSName {
		problem("Cluster.Peers has %d addresses: use those of all three or five servers, including this one, "+
			"or one DNS name that resolves to all of them", len(c.Peers))
	}
	if c.Servers == 0 {
		c.Servers = max(len(c.Peers), minServers)
	}
	if c.Servers < minServers || !isDNSName && c.Servers != len(c.Peers) {
		problem("Cluster.Servers is %d: use 0, or the number of servers behind the one name in Peers, three or more",
			c.Servers)
	}
	if unusable, err := setting.CheckUnspacedSecret(c.Secret, ""); unusable {
		problem("Cluster.Secret %v", err)
	} else if err != nil {
		warn("Cluster.Secret %v", err)
	}
	if c.TLS != nil {
		if len(c.TLS.Certificates) == 0 && c.TLS.GetCertificate == nil {
			problem("Cluster.TLS has no certificate: set Certificates")
		}
		if c.TLS.ClientCAs == nil {
			problem("Cluster.TLS has no ClientCAs, so servers with a certificate of any public authority could " +
				"join: set ClientCAs")
		}
		c.TLS = c.TLS.Clone()
		c.TLS.ClientAuth = tls.RequireAndVerifyClientCert
	}
	if c.Secret == "" && c.TLS == nil &&
		(!isLoopback(host) || slices.ContainsFunc(c.Peers, func(p string) bool { return !isLoopback(hostOf(p)) })) {
		problem("Cluster has neither Secret nor TLS, so every server that reaches Cluster.Addr could join and " +
			"read everything: set Secret")
	}
	return c, host, port
}

func hostOf(addr string) string {
	host, _, _ := net.SplitHostPort(addr)
	return host
}

// applyClusterOptions adds the cluster settings to the options of nats-server.
func (s settings) applyClusterOptions(o *server.Options, routes []string) {
	o.Cluster = server.ClusterOpts{
		Name: s.Cluster.Name, Host: s.clusterHost, Port: s.clusterPort,
		NoAdvertise: s.hidesClientAddr() || s.role != roleMember,
		TLSConfig:   s.Cluster.TLS, TLSTimeout: 2,
		AuthTimeout: 2, // Both timeouts are in seconds.
	}
	o.ReconnectErrorReports = routeErrorInterval
	for _, r := range routes {
		u := &url.URL{Scheme: "nats-route", Host: r}
		if s.Cluster.Secret != "" {
			u.User = url.UserPassword(routeUser, s.Cluster.Secret)
		}
		o.Routes = append(o.Routes, u)
	}
	if s.Cluster.Secret != "" {
		o.Cluster.Username, o.Cluster.Password = routeUser, s.Cluster.Secret
	}
}

// hidesClientAddr reports whether the server must not advertise its client address to the clients of its peers. A
// loopback address is useless on another machine.
func (s settings) hidesClientAddr() bool {
	if s.isExposed() {
		return false
	}
	return slices.ContainsFunc(s.Cluster.Peers, func(p string) bool {
		ip := net.ParseIP(hostOf(p))
		return ip == nil || !ip.IsLoopback()
	})
}

// resolveRoutes returns the addresses of the peers. If Peers is a DNS name, it waits until the name resolves to enough
// addresses.
//
// A new cluster derives its size from the number of routes, so waiting for all of them prevents a split brain. A
// returning server waits only for enough peers to form a quorum. The name alone is not enough as a route, because
// nats-server stops dialing it after the first connection, or if it resolves only to the server itself. Five restarted
// servers could then stay split into groups of two and three.
func (s settings) resolveRoutes(ctx context.Context) ([]string, error) {
	c := s.Cluster
	if len(c.Peers) > 1 {
		return c.Peers, nil
	}
	known := s.hasMetaLog()
	host, port, _ := net.SplitHostPort(c.Peers[0])
	why := "no response from the DNS server"
	for {
		found, err := lookupHost(ctx, host)
		if err != nil && ctx.Err() == nil {
			why = err.Error()
		}
		if err == nil {
			others := withoutLocalAddrs(found)
			switch {
			case known && len(others) >= c.Servers/2:
				return buildRoutes(c.Peers[0], others, port), nil
			case !known && len(found) >= c.Servers:
				if len(others) == len(found) {
					others = others[1:] // One of the addresses must be this server's, although no interface has it.
				}
				return buildRoutes(c.Peers[0], others, port), nil
			}
			why = fmt.Sprintf("%s resolves to %d addresses (%s), and there should be %d servers",
				host, len(found), strings.Join(found, ", "), c.Servers)
		}
		if !natsio.Sleep(ctx, resolveInterval) {
			return nil, notReadyError(ctx, why+": start them all; on Kubernetes set publishNotReadyAddresses")
		}
	}
}

// lookupHost returns the addresses of host. It prefers IPv4, so that dual-stack servers are counted once.
func lookupHost(ctx context.Context, host string) (found []string, err error) {
	all, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	four := slices.ContainsFunc(all, func(ip netip.Addr) bool { return ip.Unmap().Is4() })
	for _, ip := range all {
		if ip.Unmap().Is4() == four {
			found = append(found, ip.Unmap().String())
		}
	}
	return found, err
}

// withoutLocalAddrs returns the addresses that do not belong to an interface of this machine.
func withoutLocalAddrs(found []string) []string {
	local, _ := net.InterfaceAddrs()
	return slices.DeleteFunc(slices.Clone(found), func(addr string) bool {
		ip := net.ParseIP(addr)
		return slices.ContainsFunc(local, func(a net.Addr) bool {
			n, ok := a.(*net.IPNet)
			return ok && n.IP.Equal(ip)
		})
	})
}

// buildRoutes returns the DNS name followed by the addresses. nats-server resolves the name on every attempt, which
// finds servers whose address has changed.
func buildRoutes(name string, addrs []string, port string) []string {
	routes := []string{name}
	for _, addr := range addrs {
		routes = append(routes, net.JoinHostPort(addr, port))
	}
	return routes
}

// metaDir returns the directory of the Raft log that holds the cluster's metadata.
func metaDir(dir string) string { return filepath.Join(dir, storeDir, "$SYS", "_js_", "_meta_") }

func (s settings) hasMetaLog() bool {
	_, err := os.Stat(metaDir(s.Dir))
	return !errors.Is(err, fs.ErrNotExist)
}

// diagnosePeers explains why the cluster has not formed. routed is the number of peers that are connected.
func (s settings) diagnosePeers(routed int) string {
	var missing []string
	for _, p := range s.Cluster.Peers {
		conn, err := net.DialTimeout("tcp", p, peerDialTimeout)
		if err != nil {
			if op, ok := errors.AsType[*net.OpError](err); ok {
				err = op.Err
			}
			missing = append(missing, fmt.Sprintf("%s (%v)", p, err))
			continue
		}
		_ = conn.Close()
	}
	switch {
	case len(missing) > 0:
		return fmt.Sprintf("waiting for the servers %s: start them, or correct Cluster.Peers", strings.Join(missing, ", "))
	case routed+1 < s.Cluster.Servers:
		return fmt.Sprintf("all peers accept connections and %d of %d are in the cluster %.200q: "+
			"compare Cluster.Name, Secret and TLS on all servers",
			routed+1, s.Cluster.Servers, s.Cluster.Name)
	}
	return "all servers are connected and are electing a leader"
}

// peerDialTimeout bounds each connection attempt of diagnosePeers.
const peerDialTimeout = 300 * time.Millisecond

const maxNameLen = 64

func isValidName(name string) bool {
	return name != "" && len(name) <= maxNameLen && !strings.ContainsFunc(name, func(r rune) bool {
		return r != '_' && r != '-' && (r < '0' || r > '9') && (r < 'A' || r > 'Z') && (r < 'a' || r > 'z')
	})
}

func splitAddr(addr string) (host string, port int, err error) {
	host, text, err := net.SplitHostPort(addr)
	if err != nil {
		return "", 0, err
	}
	n, err := strconv.ParseUint(text, 10, 16)
	return host, int(n), err
}
