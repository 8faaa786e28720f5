package embedded

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/embedded/internal/restore"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/natsconn"
	"github.com/catga/catga-go/internal/setting"
	"github.com/catga/catga-go/internal/wire"
)

const (
	// operatorUser is the user name that goes with Cluster.OperatorPassword.
	operatorUser = "operator"
	// systemProbeTimeout ends the request of hasSystemAccess if a wildcard subscriber suppresses "no responders".
	systemProbeTimeout = 3 * time.Second
)

// validateOperator reports problems and warnings about Cluster.OperatorPassword.
func (c Config) validateOperator(problem, warn func(format string, args ...any)) {
	password := c.Cluster.OperatorPassword
	if password == "" {
		return
	}
	if err := setting.CheckSecret(password); err != nil {
		warn("Cluster.OperatorPassword %v", err)
	}
	if slices.ContainsFunc(c.Users, func(u User) bool { return u.Name == operatorUser }) {
		problem("Users has the name %q, which Cluster.OperatorPassword needs: rename that user", operatorUser)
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
	case s.inst != nil && s.inst.system.user != "":
		return s.inst.connectSystem(ctx)
	case s.inst != nil || s.conn.ConnectedClusterName() == "":
		return nil, fmt.Errorf("embedded: system: %w", ErrNotClustered)
	case !hasSystemAccess(ctx, s.conn):
		return nil, fmt.Errorf("embedded: system: %w", &detailedError{
			sentinel: ErrNotClustered,
			text:     "this NATS user is not in the system account: connect as operator, with Cluster.OperatorPassword",
		})
	}
	return s.Dial(ctx, nats.NoReconnect())
}

// connectSystem opens a connection to the system account of a clustered server.
func (i *instance) connectSystem(ctx context.Context) (*nats.Conn, error) {
	return natsconn.Connect(ctx, "", nats.InProcessServer(i), nats.UserInfo(i.system.user, i.system.password), nats.NoReconnect())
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

// importServices lets the clients of a clustered server compare the replicas on all servers, and have them synced after a
// restore.
func (i *instance) importServices() error {
	if !i.set.Cluster.isEnabled() {
		return nil
	}
	clients, system := i.srv.GlobalAccount(), i.srv.SystemAccount()
	syncs := wire.SyncServer("*")
	err := errors.Join(
		clients.AddServiceImport(system, wire.PingReplicasSubject, restore.ReportsSubject),
		clients.AddServiceImport(system, syncs, syncs),
	)
	if err != nil {
		return &detailedError{sentinel: ErrFailed, text: err.Error(), causes: []error{err}}
	}
	return nil
}
