package instance

import (
	"context"
	"net"
	"strconv"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/embedded/internal/failure"
	"github.com/catga/catga-go/internal/natsio/natsconn"
)

// InProcess returns the option that connects to i without a socket. It must come last, because it overrides the
// caller's credentials and TLS settings, which are meant for an external server.
func (i *Instance) InProcess() nats.Option {
	return func(o *nats.Options) error {
		o.InProcessServer = i
		o.Secure, o.TLSConfig, o.TLSHandshakeFirst = false, nil, false
		o.TLSCertCB, o.RootCAsCB = nil, nil
		o.UserInfo, o.TokenHandler = nil, nil
		o.UserJWT, o.Nkey, o.SignatureCB = nil, "", nil
		o.Token, o.User, o.Password = i.Spec.Options.Authorization, i.client.user, i.client.password
		return nil
	}
}

// Connect opens a connection to the account of the clients.
func (i *Instance) Connect() (*nats.Conn, error) { return nats.Connect("", i.InProcess()) }

// ConnectSystem opens a connection to the system account of a clustered server. It reconnects by default, because nats-server
// drops the connections of a starved process.
func (i *Instance) ConnectSystem(ctx context.Context, opts ...nats.Option) (*nats.Conn, error) {
	return natsconn.Connect(ctx, "", append(opts, nats.InProcessServer(i), nats.UserInfo(i.system.user, i.system.password))...)
}

// ExplainConnectError returns the error of a start whose in-process connection has failed.
func ExplainConnectError(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return failure.NotReady(ctx, "this process was not connected to the server yet")
	}
	return err
}

// InProcessConn implements nats.InProcessConnProvider. It closes the connection when the server has stopped:
// nats-server leaves connections open that arrive during its shutdown, and their clients would hang for a minute.
func (i *Instance) InProcessConn() (net.Conn, error) {
	c, err := i.NATS.InProcessConn()
	if err != nil {
		return nil, err
	}
	return &inProcessConn{c, context.AfterFunc(i.stopped, func() { _ = c.Close() })}, nil
}

type inProcessConn struct {
	net.Conn
	stopWatching func() bool
}

func (p *inProcessConn) Close() error {
	p.stopWatching()
	return p.Conn.Close()
}

// ClientURL returns the URL of the listener as seen from this machine, or "" if there is none.
func (i *Instance) ClientURL() string {
	o := i.Spec.Options
	switch {
	case o.DontListen:
		return ""
	case o.TLSConfig != nil:
		return "tls://" + localHostPort(o.Host, i.NATS.Addr())
	}
	return "nats://" + localHostPort(o.Host, i.NATS.Addr())
}

// MonitorURL returns the monitoring URL as seen from this machine, or "" if monitoring is off.
func (i *Instance) MonitorURL() string {
	addr := i.NATS.MonitorAddr()
	if addr == nil {
		return ""
	}
	return "http://" + localHostPort(addr.IP.String(), addr)
}

// localHostPort returns the host:port at which this machine reaches a listener.
func localHostPort(host string, addr net.Addr) string {
	if ip := net.ParseIP(host); ip != nil && ip.IsUnspecified() {
		host = "127.0.0.1"
		if ip.To4() == nil {
			host = "::1"
		}
	}
	return net.JoinHostPort(host, strconv.Itoa(addr.(*net.TCPAddr).Port))
}
