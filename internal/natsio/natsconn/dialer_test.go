package natsconn

import (
	"bufio"
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natstest"
)

// fakeServer speaks just enough of the NATS protocol to log clients in, over pipes and in fake time.
type fakeServer struct {
	t          *testing.T
	loginCost  atomic.Int64 // processor time per login; logins queue for one processor
	ignorePing atomic.Bool
	pingsFirst atomic.Bool // The next login gets a ping instead of its confirmation.
	logins     atomic.Int64

	mu        sync.Mutex
	busyUntil time.Time
	conns     []net.Conn
}

func newFakeServer(t *testing.T) *fakeServer {
	s := &fakeServer{t: t}
	t.Cleanup(s.dropAll)
	return s
}

func (s *fakeServer) connect(opts ...nats.Option) *nats.Conn {
	return connect(s.t, "nats://127.0.0.1:4222", append(opts, nats.SetCustomDialer(s))...)
}

func (s *fakeServer) Dial(string, string) (net.Conn, error) {
	client, server := net.Pipe()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.conns = append(s.conns, server)
	go s.serve(server)
	return client, nil
}

func (s *fakeServer) serve(c net.Conn) {
	_, _ = io.WriteString(c, "INFO {\"max_payload\":1024}\r\n")
	for lines, loggedIn := bufio.NewScanner(c), false; lines.Scan(); {
		if !strings.HasPrefix(lines.Text(), "PING") || loggedIn && s.ignorePing.Load() {
			continue
		}
		if !loggedIn {
			loggedIn = true
			select {
			case <-time.After(s.queueLogin()):
			case <-s.t.Context().Done():
			}
		}

		reply := "PONG\r\n"
		if s.pingsFirst.Swap(false) {
			reply = "PING\r\n"
		}
		go func() { _, _ = io.WriteString(c, reply) }() // Unlike a socket, a pipe has no buffer.
	}
}

// queueLogin returns how long a login takes. The server does the work even if the client gives up.
func (s *fakeServer) queueLogin() time.Duration {
	s.logins.Add(1)
	s.mu.Lock()
	defer s.mu.Unlock()
	wait := max(time.Until(s.busyUntil), 0) + time.Duration(s.loginCost.Load())
	s.busyUntil = time.Now().Add(wait)
	return wait
}

func (s *fakeServer) dropAll() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.conns {
		_ = c.Close()
	}
	s.conns = nil
}

// Clients that give up on a slow login and retry immediately would keep the server busy forever.
func TestManyClientsReconnectToSlowServer(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		const clients = 200
		s, back := newFakeServer(t), make(chan struct{}, clients)
		for range clients {
			s.connect(nats.ReconnectHandler(func(*nats.Conn) { back <- struct{}{} }))
		}
		s.loginCost.Store(int64(70 * time.Millisecond))
		s.dropAll()
		limit := time.After(2 * time.Minute)
		for i := range clients {
			select {
			case <-back:
			case <-limit:
				t.Fatalf("%d of %d clients are back after %d logins", i, clients, s.logins.Load())
			}
		}
	})
}

func TestLoginIsRetriedAfterAnEarlyPing(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		s := newFakeServer(t)
		s.pingsFirst.Store(true)
		s.connect()

		if got := s.logins.Load(); got != 2 {
			t.Errorf("got %d logins, want 2", got)
		}
	})
}

func TestDroppedConnectionReturnsQuicklyEveryTime(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		s, back := newFakeServer(t), make(chan struct{})
		s.connect(nats.ReconnectHandler(func(*nats.Conn) { back <- struct{}{} }))
		for range 20 {
			begin := time.Now()
			s.dropAll()
			if <-back; time.Since(begin) > reconnectWait+reconnectJitter {
				t.Fatalf("back after %v", time.Since(begin))
			}
			time.Sleep(time.Millisecond) // The connection is in use before it drops again.
		}
	})
}

func TestSilenceLimitGrowsForTheSameServer(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		s, lost := newFakeServer(t), make(chan error, 10)
		if err := s.connect(nats.DisconnectErrHandler(func(_ *nats.Conn, err error) { lost <- err })).Flush(); err != nil {
			t.Fatal(err)
		}
		s.ignorePing.Store(true)
		for _, want := range []time.Duration{silenceLimit, 2 * silenceLimit, maxSilenceLimit} {
			begin := time.Now()
			err := <-lost
			if took := time.Since(begin); !errors.Is(err, nats.ErrStaleConnection) || (took-want).Abs() > time.Second {
				t.Errorf("lost after %v, want %v: %v", took, want, err)
			}
		}
	})
}

// A server that is working through a client's requests answers its pings late, but is not silent.
func TestLatePongsDoNotBreakAWorkingConnection(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		s := newFakeServer(t)
		nc := s.connect()
		s.ignorePing.Store(true)
		for range 20 {
			time.Sleep(time.Second) // The server sends something once a second.
			if _, err := io.WriteString(s.conns[0], "+OK\r\n"); err != nil {
				t.Fatal(err)
			}
		}
		if n := nc.Stats().Reconnects; n > 0 {
			t.Errorf("reconnected %d times", n)
		}
	})
}

// balancedServers are reachable at one address, and advertise three others at which nothing answers.
type balancedServers struct {
	*fakeServer
	isDown atomic.Bool
}

func (b *balancedServers) Dial(network, addr string) (net.Conn, error) {
	switch {
	case addr != "127.0.0.1:4222":
		silent, _ := net.Pipe()
		return silent, nil
	case b.isDown.Load():
		return nil, errors.New("connection refused")
	}
	return b.fakeServer.Dial(network, addr)
}

func TestUnreachableAddressesAddLittleToAnOutage(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		b := &balancedServers{fakeServer: newFakeServer(t)}
		back := make(chan struct{}, 1)
		nc := connect(t, "nats://127.0.0.1:4222", nats.SetCustomDialer(b), nats.ReconnectHandler(func(*nats.Conn) { back <- struct{}{} }))
		const info = `INFO {"max_payload":1024,"connect_urls":["127.0.0.1:1","127.0.0.1:2","127.0.0.1:3"]}`
		_, _ = io.WriteString(b.conns[0], info+"\r\n")
		natstest.Eventually(t, "the addresses are known", func() bool { return len(nc.DiscoveredServers()) == 3 })
		for outage := time.Second; outage <= 8*time.Second; outage += time.Second / 2 {
			b.isDown.Store(true)
			b.dropAll()
			time.Sleep(outage) // The balancer restarts.
			b.isDown.Store(false)
			begin := time.Now()
			if <-back; time.Since(begin) > 4*dialTimeout {
				t.Errorf("an outage of %v has lasted %v longer", outage, time.Since(begin))
			}
			time.Sleep(time.Second) // The connection is in use before it drops again.
		}
	})
}

// deadlineConn remembers its deadline. Reads and writes always succeed.
type deadlineConn struct {
	net.Conn
	deadline time.Time
}

func (c *deadlineConn) Read(p []byte) (int, error)  { return len(p), nil }
func (c *deadlineConn) Write(p []byte) (int, error) { return len(p), nil }

func (c *deadlineConn) SetDeadline(t time.Time) error {
	c.deadline = t
	return nil
}

// The order of its calls is private to nats.go, so this tries all sequences of eight.
func TestNoSequenceOfCallsLeavesADeadline(t *testing.T) {
	const length = 8
	for sequence := range 1 << (2 * length) {
		conn := &deadlineConn{}
		s := &socket{Conn: conn, dialer: &dialer{}}
		var calls []string
		var deadline time.Time
		for i := range length {
			call := [...]string{"set", "clear", "read", "write"}[sequence>>(2*i)&3]
			switch call {
			case "set":
				deadline = time.Now()
				_ = s.SetDeadline(deadline)
			case "clear":
				deadline = time.Time{}
				_ = s.SetDeadline(deadline)
			case "read":
				_, _ = s.Read([]byte{0})
			case "write":
				_, _ = s.Write([]byte{0})
			}
			calls = append(calls, call)
			if conn.deadline.IsZero() != deadline.IsZero() {
				t.Fatalf("after %v, the deadline is %v", calls, conn.deadline)
			}
		}
	}
}

func TestSecondGreetingIsOptional(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		d := &dialer{custom: newFakeServer(t)}
		d.timeout = dialTimeout
		s, _ := d.Dial("tcp", "127.0.0.1:4222")
		for _, want := range []error{nil, os.ErrDeadlineExceeded} {
			_ = s.SetDeadline(time.Now().Add(time.Second))
			if _, err := s.Read(make([]byte, 100)); !errors.Is(err, want) {
				t.Fatalf("got %v, want %v", err, want)
			}
		}
		_ = s.SetDeadline(time.Time{})
		if _, err := io.WriteString(s, "PONG\r\n"); err != nil {
			t.Error(err)
		}
	})
}

func TestSlowGreetingDoesNotDelayTheNextFailover(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		d := &dialer{custom: newFakeServer(t)}
		d.timeout = dialTimeout
		slow, _ := d.Dial("tcp", "127.0.0.1:4222")
		defer slow.Close()
		time.Sleep(time.Second) // This counts as the wait for the greeting.
		_ = slow.SetDeadline(time.Now().Add(time.Second))
		if _, err := slow.Read(make([]byte, 1000)); err != nil {
			t.Fatal(err)
		}
		d.recordLogin()
		for rounds, want := range []time.Duration{dialTimeout, 2 * dialTimeout, 4 * dialTimeout} {
			d.extraDelay(rounds)
			other, _ := d.Dial("tcp", "127.0.0.1:1")
			if got := other.(*socket).greetingLimit; got != want {
				t.Errorf("after %d rounds, another server gets %v, want %v", rounds, got, want)
			}
			_ = other.Close()
		}
	})
}
