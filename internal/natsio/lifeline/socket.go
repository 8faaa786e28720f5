package lifeline

import (
	"bytes"
	"context"
	"net"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats.go"
)

// dialer opens the socket of one lifeline, and keeps nats.go and crypto/tls from ending its stream in an orderly way.
type dialer struct {
	ctx          context.Context // aborts the handshake
	stopAbort    func() bool
	nc           atomic.Pointer[nats.Conn] // nil during the handshake
	isReleased   atomic.Bool
	expectsProxy atomic.Bool
}

func newDialer(ctx context.Context) *dialer {
	return &dialer{ctx: ctx, stopAbort: func() bool { return true }}
}

// Dial implements nats.CustomDialer.
func (d *dialer) Dial(network, addr string) (net.Conn, error) {
	conn, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(d.ctx, network, addr)
	if err != nil {
		return nil, err
	}
	s := &socket{Conn: conn, dialer: d}
	d.stopAbort = context.AfterFunc(d.ctx, func() { _ = s.Close() })
	return s, nil
}

func (d *dialer) finishHandshake(nc *nats.Conn) {
	d.stopAbort()
	d.nc.Store(nc)
}

type socket struct {
	net.Conn
	dialer    *dialer
	isGreeted bool

	mu      sync.Mutex
	pending []byte // see Write
}

// Read notices a server that expects the PROXY protocol. It would report a proxy's connection under the address of the
// client, and omits that address from its greeting.
func (s *socket) Read(p []byte) (int, error) {
	n, err := s.Conn.Read(p)
	if !s.isGreeted {
		s.isGreeted = true
		s.dialer.expectsProxy.Store(!bytes.Contains(p[:n], []byte(`"client_ip"`)))
	}
	return n, err
}

// Write sends data only while nats.go regards the connection as open. Closing a TLS connection writes an alert, which the
// server would read as an orderly end. nats.go changes its status first, but holds its lock meanwhile.
func (s *socket) Write(p []byte) (int, error) {
	nc := s.dialer.nc.Load()
	if nc == nil {
		return s.Conn.Write(p)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pending = append(s.pending, p...)
	go s.flush(nc)
	return len(p), nil
}

func (s *socket) flush(nc *nats.Conn) {
	s.mu.Lock()
	n := len(s.pending)
	s.mu.Unlock()
	if !nc.IsConnected() {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	// A lifeline writes only a pong at long intervals. If another write has followed, its own flush decides.
	if n == len(s.pending) {
		_, _ = s.Conn.Write(s.pending) // After an error, the next read fails too.
		s.pending = nil
	}
}

// Close resets the connection unless it is released.
func (s *socket) Close() error {
	if tcp, ok := s.Conn.(*net.TCPConn); ok && !s.dialer.isReleased.Load() {
		_ = tcp.SetLinger(0) // It fails only if the socket is closed.
	}
	return s.Conn.Close()
}
