package natsconn

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/resolve"
	"github.com/catga/catga-go/internal/setting"
	"github.com/catga/catga-go/internal/wire"
)

// Dial replaces the defaults of nats.go. It reconnects quickly and forever, and pings often enough to leave a failed
// server before the lease of its node ends. It disables the reconnect buffer, from which a message could be sent after its
// sender had received an error.

const (
	// defaultConnectTimeout bounds Connect if its context has no deadline. It leaves time for a server that starts together with
	// the node.
	defaultConnectTimeout = 10 * time.Second

	// connectionLimitTimeout is how long Connect retries at the connection limit of NATS, but for at most half of its time.
	// Members free their lifelines when they reach that limit.
	connectionLimitTimeout = 2 * time.Second

	// With the 2 s default of nats.go, a node whose connection was dropped would look dead for 2 s.
	reconnectWait   = 50 * time.Millisecond
	reconnectJitter = 50 * time.Millisecond

	// dialTimeout is how long an unresponsive server can delay the connection to the next one at first.
	dialTimeout = 500 * time.Millisecond

	// The pings make a working server send something, so that silence reveals a broken connection (see silenceLimit).
	// maxPings applies if the caller sets another interval. Otherwise, unanswered pings only have to catch a connection
	// that receives but cannot send, and that FollowQuorum cannot move to another server.
	pingInterval           = 2 * time.Second
	maxPings               = 2
	maxPingsWhileReceiving = 15

	// writeTimeout bounds a write to the socket. When packets are lost and the buffers are full, every user of the
	// connection blocks on that write, regardless of its context. By default, nats.go waits a minute and then keeps the
	// connection.
	writeTimeout = 3 * time.Second
)

// Connect connects to one of the servers in a comma-separated list of URLs. An empty list means nats.DefaultURL. It
// retries until ctx is done, or for 10 s if ctx has no deadline. It does not retry errors that waiting cannot fix, such
// as wrong credentials, certificates or options.
//
// The connection reconnects forever, with timeouts and delays that grow while attempts fail. While it is disconnected,
// publishing fails immediately. opts override these settings.
//
// If no server answers in time, the error wraps nats.ErrNoServers and the context's error. Other errors come from
// nats.go.
func Connect(ctx context.Context, urls string, opts ...nats.Option) (*nats.Conn, error) {
	return ConnectWith(ctx, Extras{}, urls, opts...)
}

// Extras holds the optional settings that nats.Options cannot express.
type Extras struct {
	Names *resolve.Resolver // for a caller that has already looked up the servers

	// OldToken is tried if the URLs or the options have Token, and a server refuses it. A server with another login must
	// not see it.
	Token, OldToken string
}

// ConnectWith is like [Connect], with further settings.
func ConnectWith(ctx context.Context, extras Extras, urls string, opts ...nats.Option) (*nats.Conn, error) {
	servers, public, err := parseURLs(urls)
	if err != nil {
		return nil, err
	}
	o := nats.GetDefaultOptions()
	o.Servers = servers
	o.Name = filepath.Base(cmp.Or(os.Args[0], "catga"))
	o.MaxReconnect = -1
	o.ReconnectWait = reconnectWait
	o.ReconnectJitter = reconnectJitter
	o.ReconnectJitterTLS = reconnectJitter
	o.ReconnectBufSize = -1
	o.IgnoreAuthErrorAbort = true
	o.Timeout = dialTimeout
	o.PingInterval = pingInterval
	o.MaxPingsOut = maxPings
	o.FlusherTimeout = writeTimeout
	o.ReconnectOnFlusherError = true
	o.AsyncErrorCB = func(*nats.Conn, *nats.Subscription, error) {} // The default handler prints to stderr.
	shareCredentials(&o, servers)
	for _, opt := range opts {
		if opt == nil {
			continue
		}
		if err := opt(&o); err != nil {
			return nil, fmt.Errorf("option of the NATS connection: %w", err)
		}
	}
	if ctx.Err() != nil {
		return nil, fmt.Errorf("context is already done: %w", context.Cause(ctx))
	}
	o.RetryOnFailedConnect = false // The loop below retries, and can explain a failure.
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, defaultConnectTimeout)
		defer cancel()
	}

	last := errors.New("no answer")
	tokens := installTokens(&o, extras.Token, extras.OldToken)
	d := installDialer(ctx, &o, cmp.Or(extras.Names, new(resolve.Resolver)))
	d.tokens = tokens
	d.refreshNames()
	for begin, round := time.Now(), 1; ; round++ {
		nc, err := connectOnce(ctx, o)
		if err == nil {
			d.conn.Store(nc)
			d.recordLogin()
			d.mover.recordAdvertised(nc)
			return nc, nil
		}

		isRefused := strings.Contains(strings.ToLower(err.Error()), "authorization")
		hasOtherToken := tokens.recordFailure(isRefused)
		switch {
		case ctx.Err() != nil:
		case isRefused && hasOtherToken:
			last = err
		case isRefused:
			advice := "check the login in the URL or in the options"
			if problem := cmp.Or(setting.CheckSecret(o.Token), setting.CheckSecret(o.Password), setting.CheckSecret(o.User)); problem != nil {
				advice = "the login in the options " + problem.Error()
			}
			return nil, fmt.Errorf("connect to NATS at %s: %w: %s", public, err, advice)
		case IsConnectionLimit(err):
			last = fmt.Errorf("%w: close others, or raise max_connections of the server or the account", err)
			if deadline, _ := ctx.Deadline(); time.Since(begin) >= min(connectionLimitTimeout, time.Until(deadline)) {
				return nil, fmt.Errorf("connect to NATS at %s: %w", public, last)
			}
		case errors.Is(err, nats.ErrSecureConnWanted):
			return nil, fmt.Errorf("connect to NATS at %s: %w: the server has no TLS: use nats:// instead of tls://", public, err)
		case !isTransient(err):
			return nil, fmt.Errorf("connect to NATS at %s: %w", public, cmp.Or(ExplainLimit(err), err))
		default:
			if last = err; errors.Is(err, nats.ErrNoServers) {
				last = errors.New("connection refused") // nats.go hides the cause.
			}
		}
		if !natsio.Sleep(ctx, reconnectWait+jitter(reconnectJitter)+d.extraDelay(round)) {
			took := time.Since(begin).Round(100 * time.Millisecond)
			text := fmt.Sprintf("no NATS server at %s after %v: %v: start one there, or correct the URL", public, took, last)
			if isWithdrawn(last) {
				text = fmt.Sprintf("connect to NATS at %s: %v: use another server", public, last)
			}
			if o.InProcessServer != nil {
				text = fmt.Sprintf("the NATS server in this process has not answered for %v: %v", took, last)
			}
			return nil, &noServerError{
				text: text,
				errs: []error{nats.ErrNoServers, ctx.Err(), context.Cause(ctx), last},
			}
		}
	}
}

// DeriveOptions adapts o for a further connection that does not reconnect, and of which the program does not learn.
func DeriveOptions(o nats.Options, name string) nats.Options {
	o.Name = name
	o.AllowReconnect, o.RetryOnFailedConnect = false, false
	o.ConnectedCB, o.ReconnectedCB, o.ClosedCB = nil, nil, nil
	o.DisconnectedCB = nil //nolint:staticcheck // A program can still set it.
	o.DisconnectedErrCB, o.ReconnectErrCB = nil, nil
	o.DiscoveredServersCB, o.LameDuckModeHandler = nil, nil
	o.AsyncErrorCB = func(*nats.Conn, *nats.Subscription, error) {} // The default handler prints to stderr.
	return o
}

// shareCredentials applies the first credentials in the URLs to the URLs that have none. nats.go does not, so it could not
// fail over to another server.
func shareCredentials(o *nats.Options, servers []string) {
	for _, server := range servers {
		u, err := parseURL(server)
		if err != nil || u.User == nil {
			continue
		}
		if password, ok := u.User.Password(); ok {
			o.User, o.Password = u.User.Username(), password
		} else {
			o.Token = u.User.Username()
		}
		return
	}
}

// noServerError is the error for a first connection that did not succeed in time.
type noServerError struct {
	text string
	errs []error
}

func (e *noServerError) Error() string   { return e.text }
func (e *noServerError) Unwrap() []error { return e.errs }

// connectOnce tries each server once. nats.go takes no context, so if ctx is done first, the attempt continues until its
// own timeout and closes any connection that it gets.
func connectOnce(ctx context.Context, o nats.Options) (*nats.Conn, error) {
	type result struct {
		nc  *nats.Conn
		err error
	}
	done := make(chan result)
	go func() {
		nc, err := o.Connect()
		select {
		case done <- result{nc, err}:
		case <-ctx.Done():
			if err == nil {
				nc.Close()
			}
		}
	}()
	select {
	case r := <-done:
		return r.nc, r.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// isTransient reports whether the server may answer later because it is down, starting or unresponsive.
func isTransient(err error) bool {
	if offers, ok := errors.AsType[*offersError](err); ok {
		return slices.ContainsFunc(offers.failures, isTransient)
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "remote error" { // This is how crypto/tls reports a rejected handshake.
		return false
	}
	if _, ok := errors.AsType[net.Error](err); ok {
		return true
	}
	for _, e := range []error{nats.ErrNoServers, nats.ErrTimeout, nats.ErrNoInfoReceived, nats.ErrConnectionClosed, io.EOF} {
		if errors.Is(err, e) {
			return true
		}
	}
	return IsLoginTimeout(err) || isLoginOvertaken(err) || isWithdrawn(err)
}

// isLoginOvertaken reports whether the ping timer of a busy server has fired before the server confirmed the login.
// nats.go accepts nothing but that confirmation, and has no sentinel for this error.
func isLoginOvertaken(err error) bool {
	return strings.Contains(err.Error(), "expected 'PONG', got 'PING'")
}

func isWithdrawn(err error) bool {
	return strings.Contains(err.Error(), wire.WithdrawnText)
}

// IsConnectionLimit reports whether a connection was refused because the server or the account has too many.
func IsConnectionLimit(err error) bool {
	if record, ok := errors.AsType[tls.RecordHeaderError](err); ok { // A full server replies in plain text.
		return string(record.RecordHeader[:]) == "-ERR "
	}
	return err != nil && strings.Contains(err.Error(), "connections exceeded")
}

// IsLoginTimeout reports whether a server closed the connection because it did not get to the login in time. That is a
// sign of overload and says nothing about the credentials.
func IsLoginTimeout(err error) bool {
	return err != nil && strings.Contains(strings.ToLower(err.Error()), "authentication timeout")
}

func isTimeout(err error) bool {
	n, ok := errors.AsType[net.Error](err)
	return ok && n.Timeout() || errors.Is(err, nats.ErrTimeout)
}
