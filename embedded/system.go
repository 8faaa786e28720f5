package embedded

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/embedded/internal/failure"
	"github.com/catga/catga-go/embedded/internal/instance"
	"github.com/catga/catga-go/internal/natsio/access"
)

// systemProbeTimeout ends the request of hasSystemAccess if a wildcard subscriber suppresses "no responders".
const systemProbeTimeout = 3 * time.Second

// validateOperator reports the problems of Cluster.OperatorPassword.
func (c Config) validateOperator(problem func(format string, args ...any)) {
	password := c.Cluster.OperatorPassword
	if password == "" {
		return
	}
	if slices.ContainsFunc(c.Users, func(u User) bool { return u.Name == instance.OperatorUser }) {
		problem("Users has the name %q, which Cluster.OperatorPassword needs: rename that user", instance.OperatorUser)
	}
	if password == c.Token || slices.ContainsFunc(c.Users, func(u User) bool { return u.Password == password }) {
		problem("Cluster.OperatorPassword equals Token or a password in Users, so clients could remove servers: " +
			"choose another password")
	}
}

// System opens a connection to the system account, through which package admin manages the servers of a cluster. The
// connection does not reconnect, and the caller must close it.
//
// An external server must have been dialed as a user of the system account: see Cluster.OperatorPassword. The error
// wraps [ErrNotClustered] if it was not or if the server is standalone, and [ErrClosed] if it is closed.
func (s *Server) System(ctx context.Context) (*nats.Conn, error) {
	switch {
	case s.lifetime.Err() != nil:
		return nil, fmt.Errorf("embedded: system: %w", ErrClosed)
	case s.inst != nil && s.inst.Spec.IsClustered():
		return s.inst.ConnectSystem(ctx, nats.NoReconnect())
	case s.inst != nil || s.conn.ConnectedClusterName() == "":
		return nil, fmt.Errorf("embedded: system: %w", ErrNotClustered)
	case !hasSystemAccess(ctx, s.conn):
		return nil, fmt.Errorf("embedded: system: %w", failure.Errorf(ErrNotClustered,
			"this NATS user is not in the system account: connect as operator, with Cluster.OperatorPassword"))
	}
	return s.Dial(ctx, nats.NoReconnect())
}

// hasSystemAccess reports whether the server of nc answers a request that exists only in the system account.
func hasSystemAccess(ctx context.Context, nc *nats.Conn) bool {
	ctx, cancel := context.WithTimeout(ctx, systemProbeTimeout)
	defer cancel()
	subject := "$SYS.REQ.SERVER." + nc.ConnectedServerId() + ".IDZ"
	if !access.Allows(ctx, nc, subject) {
		return false
	}
	_, err := nc.RequestWithContext(ctx, subject, nil)
	return err == nil
}
