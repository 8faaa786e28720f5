package natsconn

import (
	"net/netip"
	"net/url"
	"slices"

	"github.com/nats-io/nats.go"
)

// IsRemote reports whether all servers of a connection seem to run on other machines. In doubt, it reports false.
func IsRemote(nc *nats.Conn) bool {
	return nc.Opts.InProcessServer == nil && areRemote(nc.LocalAddr(), nc.ConnectedAddr(), nc.Servers())
}

// areRemote compares the local address of a connection with its server and with the URLs of the whole cluster, because a
// program can be connected to another server than the one beside it. It looks up no names.
func areRemote(localAddr, serverAddr string, urls []string) bool {
	server, err := netip.ParseAddrPort(serverAddr)
	if err != nil { // There is no connection yet, or it uses a Unix socket.
		return false
	}

	local, _ := netip.ParseAddrPort(localAddr) // A custom dialer may hide it.
	if local.Addr().IsLoopback() || local.Addr() == server.Addr() {
		return false
	}

	return !slices.ContainsFunc(urls, func(raw string) bool {
		u, err := url.Parse(raw)
		return err == nil && u.Hostname() == local.Addr().String()
	})
}
