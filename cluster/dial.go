package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio/natsconn"
)

// Dial connects to NATS with the settings that a node needs. urls is a comma-separated list of servers and defaults to
// nats://127.0.0.1:4222. opts override the settings of Dial. The caller must close the connection after closing the
// node.
//
// Dial waits for a server until ctx is done, or for 10 s if ctx has no deadline. An invalid URL, credential or
// certificate fails immediately.
//
// The connection reconnects indefinitely. While it is disconnected, publishing fails immediately with
// [nats.ErrReconnectBufExceeded]; nothing is buffered for later. A connection that receives nothing for 6 s counts as
// broken. That limit doubles, up to 24 s, if the same server falls silent again within a minute.
//
// The first reconnect attempts are 50 to 100 ms apart. A server has 500 ms to send its greeting and then 5 s to complete
// the login; these timeouts grow to 2 s and 10 s while attempts fail. The delay grows too, with jitter: to under a second
// while no server responds, to 3 s while logins are rejected, and to 30 s while logins are too slow. [nats.Timeout]
// and [nats.ReconnectWait] set the initial values, and [nats.CustomReconnectDelay] replaces the delay.
//
// A reconnect looks up the host name again, and waits at most 20 ms for the answer. While DNS is slow or down, it uses the
// addresses that were resolved or in use within the last 2 minutes.
//
// A dialer from [nats.SetCustomDialer] first receives the host name, without a lookup. If that leads to no connection, it
// also receives the addresses of the name, and reconnects begin with the form that last worked. TLS verifies the name in
// both cases. With [nats.SkipHostLookup], the dialer receives only the name, and nothing is looked up.
//
// If the server has had no quorum for several seconds and another server has one, a node moves the connection there. It
// finds that out with a brief second connection. Setting ReconnectToServerCB in the options turns this off.
func Dial(ctx context.Context, urls string, opts ...nats.Option) (*nats.Conn, error) {
	nc, err := natsconn.Connect(ctx, urls, opts...)
	if err != nil {
		return nil, fmt.Errorf("cluster: dial: %w", err)
	}
	return nc, nil
}

// LogTo returns an option for [Dial] that logs disconnects, reconnects and asynchronous NATS errors, such as a missing
// permission. Callbacks set by later options replace the ones that it installs.
func LogTo(log *slog.Logger) nats.Option { return natsconn.LogTo(log) }

// A longer reconnect delay or connect timeout than these interferes with failure detection and causes a warning.
const (
	maxReconnectWait = 250 * time.Millisecond
	maxTimeout       = time.Second
)

// warnAboutConnectionOptions logs connection options that can make a live node look dead or eventually stop it.
func (n *Node) warnAboutConnectionOptions() {
	log := n.cfg.Log.With("cluster", n.cfg.Cluster, "node", n.id)
	if wait := n.nc.Opts.ReconnectWait; wait > maxReconnectWait {
		log.Warn("the reconnect delay is long, so a crash of this node is detected later: "+
			"set nats.ReconnectWait or use cluster.Dial",
			"ReconnectWait", wait, "want", maxReconnectWait)
	}
	if len(n.nc.Servers()) > 1 && n.nc.Opts.InProcessServer == nil && n.nc.Opts.Timeout > maxTimeout {
		log.Warn("the connect timeout is long, so this node may be declared dead while a NATS server hangs: "+
			"set nats.Timeout or use cluster.Dial",
			"Timeout", n.nc.Opts.Timeout, "want", maxTimeout)
	}
	if limit := n.nc.Opts.MaxReconnect; limit >= 0 {
		log.Warn("reconnect attempts are limited, so a long NATS outage stops this node: "+
			"set nats.MaxReconnects(-1) or use cluster.Dial",
			"MaxReconnects", limit)
	}
}
