package testbed

import (
	"bytes"
	"errors"
	"io"
	"net"
	"sync"
	"time"
)

var errNoRoute = errors.New("the server is stopped or cut off")

// routeNetwork is the network of a server's machine.
type routeNetwork struct{ peer *Peer }

func (n routeNetwork) Listen(address string) (net.Listener, error) {
	p := n.peer
	if address != p.routeAddr.String() {
		return newListener(p.clientAddr), nil // Routes need this listener to exist, but clients use Peer.dialClient.
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.listener = newListener(p.routeAddr)
	return p.listener, nil
}

func (n routeNetwork) Dial(address string) (net.Conn, error) {
	target, err := n.peer.cluster.findPeer(address)
	if err != nil {
		return nil, err
	}
	l := target.findListener()
	if l == nil || n.peer.findListener() == nil || n.peer.isCutFrom(target) || target.isCutFrom(n.peer) {
		return nil, errNoRoute
	}
	forth := newQueue()
	back := newQueue()
	near := n.peer.addRoute(target, back, forth)
	select {
	case l.accepted <- target.addRoute(n.peer, forth, back):
		return near, nil
	case <-l.closed:
		return nil, errNoRoute
	}
}

// findListener returns the listener for routes, or nil if the server gets no new ones.
func (p *Peer) findListener() *listener {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isCut {
		return nil
	}
	return p.listener
}

func (p *Peer) addRoute(remote *Peer, in, out *queue) *route {
	r := &route{local: p, remote: remote, in: in, out: out, latency: p.cluster.cfg.RouteLatency(), signal: newSignal()}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.routes = append(p.routes, r)
	return r
}

// signal is a channel that can be closed repeatedly.
type signal struct {
	closed chan struct{}
	close  func()
}

func newSignal() signal {
	closed := make(chan struct{})
	return signal{closed, sync.OnceFunc(func() { close(closed) })}
}

type listener struct {
	signal
	addr     net.Addr
	accepted chan net.Conn
}

func newListener(addr net.Addr) *listener {
	return &listener{signal: newSignal(), addr: addr, accepted: make(chan net.Conn)}
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.accepted:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error {
	l.close()
	return nil
}

func (l *listener) Addr() net.Addr { return l.addr }

// route is one end of a connection between two servers. It needs no deadlines: a write never blocks, and nats-server
// uses pings to detect a silent route.
type route struct {
	signal
	local, remote *Peer
	in, out       *queue
	latency       time.Duration
	unread        []byte
}

func (r *route) Read(b []byte) (int, error) {
	if len(r.unread) == 0 {
		due, isOpen := r.in.awaitFirst()
		if !r.awaitArrival(due) {
			return 0, net.ErrClosed
		}
		if !isOpen {
			return 0, io.EOF
		}
		r.unread = r.in.popDue(time.Now())
	}
	n := copy(b, r.unread)
	r.unread = r.unread[n:]
	return n, nil
}

// awaitArrival waits until a time, and until neither server is isolated. It returns false if this end is closed.
func (r *route) awaitArrival(due time.Time) bool {
	if delay := time.Until(due); delay > 0 {
		select {
		case <-time.After(delay):
		case <-r.closed:
		}
	}
	for _, p := range []*Peer{r.local, r.remote} {
		p.mu.Lock()
		reachable := p.reachable
		p.mu.Unlock()
		select {
		case <-reachable:
		case <-r.closed:
		}
	}
	return !r.isClosed()
}

func (r *route) isClosed() bool {
	select {
	case <-r.closed:
		return true
	default:
		return false
	}
}

func (r *route) Write(b []byte) (int, error) {
	if r.isClosed() {
		return 0, net.ErrClosed
	}
	r.remote.mu.Lock()
	delay := r.latency + r.remote.lag
	r.remote.mu.Unlock()
	if isRaftHandshake(b) {
		delay += max(r.local.raftDelay(), r.remote.raftDelay())
	}
	r.out.push(parcel{data: r.local.misdirectCatchUps(b), due: time.Now().Add(delay)})
	return len(b), nil
}

// isRaftHandshake reports whether data opens the route of the system account. That is a connection of its own between two
// servers, which carries Raft and the JetStream API but no published messages.
func isRaftHandshake(data []byte) bool { return bytes.Contains(data, []byte(`"route_account":"$SYS"`)) }

func (r *route) Close() error {
	r.close()
	r.in.close()
	r.out.close()
	return nil
}

func (r *route) LocalAddr() net.Addr            { return r.local.routeAddr }
func (r *route) RemoteAddr() net.Addr           { return r.remote.routeAddr }
func (*route) SetDeadline(time.Time) error      { return nil }
func (*route) SetReadDeadline(time.Time) error  { return nil }
func (*route) SetWriteDeadline(time.Time) error { return nil }
