package natsconn

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natstest"
)

// listen starts a server on a port of 127.0.0.1.
func listen(t *testing.T, o server.Options) *server.Server {
	t.Helper()
	o.Host, o.NoLog, o.NoSigs = "127.0.0.1", true, true
	if o.Port == 0 {
		o.Port = server.RANDOM_PORT
	}
	s, err := server.NewServer(&o)
	if err != nil {
		t.Fatal(err)
	}
	s.Start()
	t.Cleanup(func() { s.Shutdown(); s.WaitForShutdown() })
	return s
}

// freePort returns a port that nothing listens on.
func freePort(t *testing.T) (port int, url string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	port = l.Addr().(*net.TCPAddr).Port
	return port, fmt.Sprintf("nats://127.0.0.1:%d", port)
}

// stranger is a server that is not NATS.
func stranger(t *testing.T, serve func(net.Conn)) (url string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			stop := context.AfterFunc(t.Context(), func() { _ = c.Close() })
			serve(c)
			stop()
			_ = c.Close()
		}
	}()
	t.Cleanup(func() { _ = l.Close(); <-done })
	return "nats://" + l.Addr().String()
}

// silent says nothing. nats.go leaves the connection to the garbage collector if the server is silent
// during a reconnect, so the end of the test closes it.
func silent(c net.Conn) { _, _ = io.Copy(io.Discard, c) }

func within(t *testing.T, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

func connect(t *testing.T, url string, opts ...nats.Option) *nats.Conn {
	t.Helper()
	nc, err := Connect(t.Context(), url, opts...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	return nc
}

func TestOptionsOfTheCallerWin(t *testing.T) {
	natstest.Scenario(t)
	s := listen(t, server.Options{})
	nc := connect(t, s.ClientURL(), nil, nats.Name("mine"), nats.ReconnectWait(time.Second), nats.RetryOnFailedConnect(true))
	if o := nc.Opts; o.Name != "mine" || o.ReconnectWait != time.Second || o.MaxReconnect != -1 || o.ReconnectBufSize != -1 {
		t.Errorf("options %+v", o)
	}
}

func TestNothingIsPrinted(t *testing.T) {
	natstest.Scenario(t)
	s := listen(t, server.Options{Users: []*server.User{{
		Username: "u", Password: "p", Permissions: &server.Permissions{Publish: &server.SubjectPermission{Deny: []string{"secret"}}},
	}}})
	printed, err := os.Create(filepath.Join(t.TempDir(), "stderr"))
	if err != nil {
		t.Fatal(err)
	}
	defer printed.Close()
	stderr := os.Stderr
	os.Stderr = printed
	defer func() { os.Stderr = stderr }()
	closed := make(chan struct{})
	nc := connect(t, s.ClientURL(), nats.UserInfo("u", "p"), nats.ClosedHandler(func(*nats.Conn) { close(closed) }))
	if err := nc.Publish("secret", nil); err != nil {
		t.Error(err)
	}
	if err := nc.Flush(); err != nil {
		t.Error(err)
	}
	if err := nc.LastError(); !errors.Is(err, nats.ErrPermissionViolation) {
		t.Errorf("the last error is %v", err)
	}
	nc.Close()
	<-closed // all earlier errors have been handled
	if text, err := os.ReadFile(printed.Name()); err != nil || len(text) > 0 {
		t.Errorf("printed %q, %v", text, err)
	}
}

func TestConnectWaitsForAServer(t *testing.T) {
	natstest.Scenario(t)
	port, url := freePort(t)
	got := make(chan error, 1)
	go func() {
		nc, err := Connect(t.Context(), url)
		if err == nil {
			nc.Close()
		}
		got <- err
	}()
	select {
	case err := <-got:
		t.Fatalf("returned without a server: %v", err)
	case <-time.After(3 * (reconnectWait + reconnectJitter)):
	}
	listen(t, server.Options{Port: port})
	if err := <-got; err != nil {
		t.Error(err)
	}
}

func TestReconnectAfterTheContextHasEnded(t *testing.T) {
	natstest.Scenario(t)
	port, url := freePort(t)
	s := listen(t, server.Options{Port: port})
	ctx, cancel := context.WithCancel(t.Context())
	lost, back := make(chan struct{}), make(chan struct{})
	nc, err := Connect(ctx, url, nats.ReconnectHandler(func(*nats.Conn) { close(back) }),
		nats.DisconnectErrHandler(func(_ *nats.Conn, err error) {
			if err != nil {
				close(lost)
			}
		}))
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	cancel()
	s.Shutdown()
	s.WaitForShutdown()
	<-lost
	if err := nc.Publish("x", nil); err == nil {
		t.Error("publishing works without a connection")
	}
	listen(t, server.Options{Port: port})
	<-back
}

// A server of the list hangs. It delays the connection to the next one by half a second.
func TestReconnectBesideAServerThatHangs(t *testing.T) {
	natstest.Scenario(t)
	s := listen(t, server.Options{})
	proxy := natstest.NewProxy(t, s.ClientURL())
	back := make(chan struct{}, 1)
	connect(t, proxy.URL()+","+stranger(t, silent), nats.DontRandomize(), nats.IgnoreDiscoveredServers(),
		nats.ReconnectHandler(func(*nats.Conn) { back <- struct{}{} }))
	begin := time.Now()
	proxy.Drop()
	<-back
	if took := time.Since(begin); took < dialTimeout || took >= nats.DefaultTimeout {
		t.Errorf("connected again after %v", took)
	}
}

// With the first timeout, a server that answers slowly would never be reached.
func TestConnectToAServerFarAway(t *testing.T) {
	natstest.Scenario(t)
	s := listen(t, server.Options{})
	target := strings.TrimPrefix(s.ClientURL(), "nats://")
	url := stranger(t, func(c net.Conn) {
		time.Sleep(dialTimeout + 100*time.Millisecond) // The server is slower than the first timeout.
		up, err := net.Dial("tcp", target)
		if err != nil {
			return
		}
		go func() { _, _ = io.Copy(up, c); _ = up.Close() }()
		_, _ = io.Copy(c, up)
	})
	connect(t, url, nats.IgnoreDiscoveredServers()).Close()
}

func TestConnectInProcess(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		nc := connect(t, "", nats.InProcessServer(natstest.Memory(t).Server))
		if _, err := nc.RTT(); err != nil {
			t.Error(err)
		}
		nc.Close()
	})
}

func TestConnectSaysWhyThereIsNoServer(t *testing.T) {
	natstest.Scenario(t)
	_, closed := freePort(t)
	for name, c := range map[string]struct{ url, want string }{
		"nobody listens":   {closed, "no NATS server at " + closed + " after 1s: connection refused: start one there, or correct the URL"},
		"hangs":            {stranger(t, silent), "timeout"},
		"hangs up":         {stranger(t, func(net.Conn) {}), "EOF"},
		"another protocol": {stranger(t, func(c net.Conn) { _, _ = io.WriteString(c, "220 mail ESMTP\r\n"); _, _ = bufio.NewReader(c).ReadByte() }), "INFO not received"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			_, err := Connect(within(t, time.Second), c.url)
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want %q", err, c.want)
			}
			if !errors.Is(err, nats.ErrNoServers) || !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("%v is neither ErrNoServers nor DeadlineExceeded", err)
			}
		})
	}
}

// dialFunc is a fake network. Tests use it for every address that is not on loopback.
type dialFunc func(network, address string) (net.Conn, error)

func (f dialFunc) Dial(network, address string) (net.Conn, error) { return f(network, address) }

func TestConnectReportsAnUnknownHost(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		resolver := dialFunc(func(network, address string) (net.Conn, error) {
			host, _, _ := net.SplitHostPort(address)
			return nil, &net.OpError{Op: "dial", Net: network, Err: &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}}
		})
		_, err := Connect(within(t, time.Second), "nats://nosuchhost.invalid:4222", nats.SkipHostLookup(), nats.SetCustomDialer(resolver))
		if err == nil || !strings.Contains(err.Error(), "lookup nosuchhost.invalid") {
			t.Errorf("got %v, want the failed lookup", err)
		}
		if !errors.Is(err, nats.ErrNoServers) || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%v is neither ErrNoServers nor DeadlineExceeded", err)
		}
	})
}

// inside is the address of a server that pretends to be in this process.
type inside string

func (addr inside) InProcessConn() (net.Conn, error) { return net.Dial("tcp", string(addr)) }

func TestConnectToAServerInThisProcessThatHangs(t *testing.T) {
	natstest.Scenario(t)
	addr := strings.TrimPrefix(stranger(t, silent), "nats://")
	_, err := Connect(within(t, time.Second), "", nats.InProcessServer(inside(addr)))
	if !errors.Is(err, nats.ErrNoServers) || !strings.Contains(err.Error(), "the NATS server in this process has not answered for 1s") {
		t.Errorf("got %v", err)
	}
}

func TestConnectWithoutDeadline(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		begin := time.Now()
		_, err := Connect(context.Background(), "nats://127.0.0.1:4222", nats.SetCustomDialer(unplugged{}))
		if err == nil || !strings.Contains(err.Error(), "after 10s: dial: unplugged") {
			t.Errorf("got %v", err)
		}
		if took := time.Since(begin); took != defaultConnectTimeout {
			t.Errorf("waited %v", took)
		}
	})
}

type unplugged struct{}

func (unplugged) Dial(string, string) (net.Conn, error) {
	return nil, &net.OpError{Op: "dial", Err: errors.New("unplugged")}
}

// Waiting does not fix these errors, so Connect returns at once.
func TestConnectDoesNotRepeatWhatWaitingCannotFix(t *testing.T) {
	natstest.Scenario(t)
	web := httptest.NewTLSServer(nil) // for its certificate
	defer web.Close()
	plain := listen(t, server.Options{})
	locked := listen(t, server.Options{Username: "u", Password: "right"})
	secure := listen(t, server.Options{TLSConfig: &tls.Config{Certificates: web.TLS.Certificates, MinVersion: tls.VersionTLS12}, TLSTimeout: 2})
	mutual := listen(t, server.Options{TLSConfig: &tls.Config{
		Certificates: web.TLS.Certificates, MinVersion: tls.VersionTLS12, MaxVersion: tls.VersionTLS12, ClientAuth: tls.RequireAnyClientCert,
	}, TLSTimeout: 2})
	for name, c := range map[string]struct {
		url  string
		opt  nats.Option
		want string
	}{
		"login":                 {strings.Replace(locked.ClientURL(), "//", "//u:wrong@", 1), nil, "check the login"},
		"login with a line end": {locked.ClientURL(), nats.UserInfo("u", "wrong\n"), "the login in the options has a line break"},
		"no credentials file":   {plain.ClientURL(), nats.UserCredentials("/no/such/user.creds"), "/no/such/user.creds"},
		"no certificate file":   {plain.ClientURL(), nats.RootCAs("/no/such/ca.pem"), "/no/such/ca.pem"},
		"untrusted certificate": {secure.ClientURL(), nil, "certificate"},
		"no client certificate": {mutual.ClientURL(), nats.Secure(&tls.Config{InsecureSkipVerify: true, MinVersion: tls.VersionTLS12}), "remote error"}, // the server's check is tested
		"no TLS":                {strings.Replace(plain.ClientURL(), "nats://", "tls://", 1), nil, "the server has no TLS: use nats:// instead of tls://"},
	} {
		t.Run(name, func(t *testing.T) {
			begin := time.Now()
			_, err := Connect(t.Context(), c.url, c.opt)
			if err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "wrong") {
				t.Errorf("got %v, want %q", err, c.want)
			}
			if took := time.Since(begin); took > defaultConnectTimeout/2 {
				t.Errorf("took %v", took)
			}
		})
	}
}

func TestConnectWithAContextThatHasEnded(t *testing.T) {
	natstest.Scenario(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := Connect(ctx, listen(t, server.Options{}).ClientURL()); !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), "already done") {
		t.Error(err)
	}
}

func TestConnectEndsWithItsContext(t *testing.T) {
	natstest.Scenario(t)
	_, closed := freePort(t)
	blackhole := dialFunc(func(string, string) (net.Conn, error) {
		<-t.Context().Done()
		return nil, os.ErrDeadlineExceeded
	})
	for name, c := range map[string]struct {
		url    string
		dialer nats.Option
	}{
		"nobody listens": {url: closed},
		"unreachable":    {url: closed, dialer: nats.SetCustomDialer(blackhole)},
		"hangs":          {url: stranger(t, silent)},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer time.AfterFunc(50*time.Millisecond, cancel).Stop()
			const attempt = 3 * time.Second
			begin := time.Now()
			if _, err := Connect(ctx, c.url, nats.Timeout(attempt), c.dialer); !errors.Is(err, context.Canceled) {
				t.Errorf("got %v", err)
			}
			if took := time.Since(begin); took >= attempt {
				t.Errorf("returned after %v", took)
			}
		})
	}
}

// The login in the first URL is for all servers: after the first one is gone, the connection goes to the second.
func TestLoginInOneURLIsForAll(t *testing.T) {
	secret := natstest.ConfigText("authorization { token: s3cret }")
	first, second := natstest.Start(t, secret), natstest.Start(t, secret)
	nc, err := Connect(t.Context(), "nats://s3cret@"+strings.TrimPrefix(first.URL(), "nats://")+","+second.URL(), nats.DontRandomize())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	before := nc.ConnectedServerId()
	first.Kill()
	natstest.Eventually(t, "it is connected to the second server", func() bool { return nc.IsConnected() && nc.ConnectedServerId() != before })
}

func TestServerWithTooManyConnections(t *testing.T) {
	t.Parallel()
	s := natstest.Start(t, natstest.ConfigText("accounts { A { limits { max_connections: 1 }, users: [ { user: a, password: p } ] } }"))
	first := natstest.Dial(t, s.URL(), nats.UserInfo("a", "p"))
	if _, err := Connect(t.Context(), s.URL(), nats.UserInfo("a", "p")); err == nil || !strings.Contains(err.Error(), "raise max_connections") {
		t.Error(err)
	}
	time.AfterFunc(100*time.Millisecond, first.Close)
	nc, err := Connect(t.Context(), s.URL(), nats.UserInfo("a", "p"))
	if err != nil {
		t.Fatal("a brief shortage of connections is not retried:", err)
	}
	nc.Close()
}

func TestLoginTimeoutOfTheServerIsRecognized(t *testing.T) {
	s := natstest.Start(t, natstest.ConfigText("authorization { token: secret, timeout: 0.1 }"))
	conn, err := net.Dial("tcp", strings.TrimPrefix(s.URL(), "nats://"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	said, err := io.ReadAll(conn)
	if _, refusal, _ := strings.Cut(string(said), "-ERR"); !IsLoginTimeout(errors.New(refusal)) {
		t.Errorf("the server said %q, %v", said, err)
	}
}
