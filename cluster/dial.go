package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsconn"
)

// Dial connects to NATS with the settings that a node needs. urls is a comma-separated list of servers and defaults to
// nats://127.0.0.1:4222. opts override the settings of Dial. The caller must close the connection after closing the
// node.
//
// Dial waits for a server until ctx is done, or for 10 s if ctx has no deadline. An invalid URL, credential or
// certificate fails immediately.
//
// The connection reconnects indefinitely, with a delay of 50 to 100 ms. While it is disconnected, publishing fails
// immediately with [nats.ErrReconnectBufExceeded]; nothing is buffered for later. If a server does not respond within
// 500 ms, the connection tries the next one. Set [nats.Timeout] if your servers need longer to accept a connection.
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
	if len(n.nc.Servers()) > 1 && n.nc.Opts.Timeout > maxTimeout {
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
