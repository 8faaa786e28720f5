// Package lifeline proves that a process has exited.
//
// A lifeline is an idle second connection to NATS. While its process may still act, it is only ever aborted, with a TCP
// reset. If the server has read an orderly end of the stream instead, the kernel has closed it after the process exited.
//
// Firewalls forge resets, but no orderly closes. Proxies forge both, so a connection counts as a lifeline only if the
// server sees its real address and port.
package lifeline

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/natsconn"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
)

// The names of the two kinds of connection, as a server lists them.
const (
	lineName = "catga lifeline"
	// NoticeName is the name of a connection from [ConnectForNotice].
	NoticeName = "catga exit notice"
)

const (
	dialTimeout  = time.Second
	loginTimeout = 5 * time.Second
	// defaultAccount is the account of all clients of a server that has no accounts.
	defaultAccount = "$G"
)

// IsLine reports whether a connection with the given name is a lifeline.
func IsLine(name string) bool { return name == lineName }

// ErrImpossible means that the deployment allows no lifeline, so that another attempt would fail too.
var ErrImpossible = errors.New("no lifeline is possible")

type impossibleError string

func (e impossibleError) Error() string { return string(e) }
func (e impossibleError) Unwrap() error { return ErrImpossible }

// ID identifies a lifeline.
type ID struct {
	Server string // the ID of the NATS server
	Client uint64 // the ID of the connection on that server
}

// Line is an open lifeline. Its owner must release it, unless it has broken.
type Line struct {
	ID     ID
	Broken <-chan struct{} // closed when the connection has ended

	nc     *nats.Conn
	dialer *dialer
}

// PeerAccess is implemented by a server that runs in the process of its clients, whose lifelines lead to its peers.
type PeerAccess interface {
	// ConfigureLifeline replaces the credentials and the TLS settings with those for the client port of a peer.
	ConfigureLifeline(*nats.Options)
}

// Open connects a lifeline for the process of nc, to a server in another process.
func Open(ctx context.Context, nc *nats.Conn) (*Line, error) {
	o := deriveOptions(nc, lineName)
	o.PingInterval = math.MaxInt64 // TCP keepalives reveal a broken path. Unread data would turn the close into a reset.
	o.Timeout = loginTimeout
	urls, err := listServers(nc)
	if err == nil {
		err = checkVisibility(ctx, nc)
	}
	if err != nil {
		return nil, err
	}
	if peers, ok := o.InProcessServer.(PeerAccess); ok {
		peers.ConfigureLifeline(&o)
	}
	o.InProcessServer, o.Url = nil, ""
	for _, url := range urls {
		o.Servers = []string{url}
		var line *Line
		if line, err = connect(ctx, o); err != nil {
			continue
		}
		if err = line.verify(ctx, nc); err == nil {
			return line, nil
		}
		line.nc.Close()
	}
	return nil, err
}

// listServers returns the URLs to try. The server of nc comes first, because the configured URL may be a load balancer.
func listServers(nc *nats.Conn) ([]string, error) {
	if nc.Opts.InProcessServer != nil {
		urls := nc.DiscoveredServers()
		if len(urls) == 0 {
			return nil, errors.New("the embedded server knows no peer that accepts clients: set Config.Addr on all of them")
		}
		return urls, nil
	}
	url := nc.ConnectedUrl()
	switch {
	case url == "":
		return nil, nats.ErrDisconnected
	case strings.HasPrefix(url, "ws"):
		return nil, impossibleError("the connection uses WebSocket")
	case nc.Opts.TLSHandshakeFirst:
		return nil, impossibleError("the connection begins with the TLS handshake, which hides whether the server expects a proxy")
	case natsconn.HasCustomDialer(nc):
		return nil, impossibleError("the connection has a custom dialer")
	}
	return slices.Compact(append([]string{url}, nc.Servers()...)), nil
}

// checkVisibility returns an error unless the NATS user could find out why a connection has ended.
func checkVisibility(ctx context.Context, nc *nats.Conn) error {
	user, isKnown := access.DescribeUser(ctx, nc)
	switch {
	case !isKnown:
		return errors.New("NATS does not reveal the permissions of the user: allow it to publish to $SYS.REQ.USER.INFO")
	case !access.Allows(ctx, nc, wire.ConnectionsSubject):
		return impossibleError("the NATS user may not publish to " + wire.ConnectionsSubject)
	case user.Account == defaultAccount && user.ServerMetadata[wire.MetadataListsClosed] == "":
		return impossibleError("the NATS user has no account, and nats-server hides the closed connections of such users")
	}
	return nil
}

func connect(ctx context.Context, o nats.Options) (*Line, error) {
	broken := make(chan struct{})
	l := &Line{Broken: broken, dialer: newDialer(ctx)}
	o.CustomDialer = l.dialer
	o.ClosedCB = func(*nats.Conn) { close(broken) }
	nc, err := o.Connect()
	l.dialer.finishHandshake(nc)
	if err != nil {
		return nil, fmt.Errorf("open a second connection to NATS: %w", err)
	}
	l.nc, l.ID.Server = nc, nc.ConnectedServerId()
	l.ID.Client, _ = nc.GetClientID() // After an error, verify finds no such client.
	return l, nil
}

// verify returns an error unless only this process can end the stream that the server reads, and others can learn of that.
func (l *Line) verify(ctx context.Context, nc *nats.Conn) error {
	if nc.Opts.InProcessServer != nil && l.ID.Server == nc.ConnectedServerId() {
		return errors.New("the embedded server knows no peer that accepts clients")
	}
	if l.dialer.expectsProxy.Load() {
		return impossibleError("the NATS server expects the PROXY protocol")
	}
	switch c := describeClient(ctx, nc, l.ID); {
	case c.addr == "":
		return errors.New("the NATS server does not list the second connection")
	case c.addr != l.nc.LocalAddr():
		return impossibleError("a proxy, a load balancer or NAT is between this process and NATS")
	}
	return nil
}

// Release closes the connection as an exit of the process would.
func (l *Line) Release() {
	l.dialer.isReleased.Store(true)
	l.nc.Close()
}

// ConnectForNotice opens a connection like nc, which is closed, so that a node can record that it has stopped.
func ConnectForNotice(nc *nats.Conn) (*nats.Conn, error) {
	o := deriveOptions(nc, NoticeName)
	o.Timeout = dialTimeout
	return o.Connect()
}

// deriveOptions returns the options of nc for a connection that does not reconnect, and of which the program does not learn.
func deriveOptions(nc *nats.Conn, name string) nats.Options {
	o := nc.Opts
	o.Name = name
	o.AllowReconnect, o.RetryOnFailedConnect = false, false
	o.ConnectedCB, o.ReconnectedCB, o.ClosedCB = nil, nil, nil
	o.DisconnectedCB = nil //nolint:staticcheck // A program can still set it.
	o.DisconnectedErrCB, o.ReconnectErrCB = nil, nil
	o.DiscoveredServersCB, o.LameDuckModeHandler = nil, nil
	o.AsyncErrorCB = func(*nats.Conn, *nats.Subscription, error) {} // The default handler prints to stderr.
	return o
}

// Host returns the ID of the server of nc if that is standalone and runs in this process. Such a process needs no lifeline,
// because the server locks its directory: see [HasReplacedHost].
func Host(nc *nats.Conn) string {
	if _, isEmbedded := nc.Opts.InProcessServer.(natsio.SharedFate); !isEmbedded || nc.ConnectedClusterName() != "" {
		return ""
	}
	return nc.ConnectedServerId()
}

// HasReplacedHost reports whether another server than the given result of [Host] now has that one's streams. It could lock
// their directory only after the host had stopped, and had closed the connections of its process.
func HasReplacedHost(nc *nats.Conn, host string) bool {
	server := nc.ConnectedServerId()
	return server != "" && server != host && !read.MayCrossLeafNode(nc)
}
