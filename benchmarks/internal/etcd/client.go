package etcd

import (
	"context"
	"errors"
	"net"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"

	"github.com/catga/catga-go/internal/natsio"
)

// SessionTTL equals Catga's default lease.
const SessionTTL = 12 * time.Second

const startTimeout = time.Minute

// Client is a connection to one server, with a session.
type Client struct {
	*clientv3.Client
	Session *concurrency.Session
}

// Dial connects to a server. It returns once that server has granted a session, whose TTL is in whole seconds.
func Dial(ctx context.Context, url string, ttl time.Duration) (*Client, error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	if err := awaitPort(ctx, url); err != nil { // Otherwise gRPC would add its backoff of a second.
		return nil, err
	}
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{url}, DialTimeout: startTimeout, Logger: zap.NewNop()})
	if err != nil {
		return nil, err
	}
	lease, err := c.Grant(ctx, int64(ttl.Seconds()))
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	session, err := concurrency.NewSession(c, concurrency.WithLease(lease.ID))
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return &Client{c, session}, nil
}

// Close closes the connection. It lets the session expire, because the server may be down.
func (c *Client) Close() {
	c.Session.Orphan()
	_ = c.Client.Close()
}

func awaitPort(ctx context.Context, url string) error {
	for {
		conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", strings.TrimPrefix(url, "http://"))
		if err == nil {
			return conn.Close()
		}
		if !natsio.Sleep(ctx, 5*time.Millisecond) {
			return err
		}
	}
}
