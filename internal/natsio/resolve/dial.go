package resolve

import (
	"cmp"
	"context"
	"net"
	"time"

	"github.com/catga/catga-go/internal/natsio"
)

// attemptDelay is how long an address that does not respond delays the attempt at the next one.
const attemptDelay = 300 * time.Millisecond

// Dial opens a TCP connection to a host:port. The Timeout of d must be set. It applies to the lookup and to each
// address separately, so that a slow name server cannot make a server look unreachable.
func (r *Resolver) Dial(ctx context.Context, d *net.Dialer, addr string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}

	lookup, cancel := context.WithTimeout(ctx, d.Timeout)
	defer cancel()

	ips, err := r.Lookup(lookup, host)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	return dialStaggered(ctx, d, ips, port)
}

// dialStaggered races the first address against the others, which start a little later (Happy Eyeballs).
func dialStaggered(ctx context.Context, d *net.Dialer, ips []string, port string) (net.Conn, error) {
	addr := net.JoinHostPort(ips[0], port)
	if len(ips) == 1 {
		return d.DialContext(ctx, "tcp", addr)
	}

	race, endRace := context.WithCancel(ctx)
	defer endRace()
	headStart, endHeadStart := context.WithCancel(race)
	defer endHeadStart()

	fallback := make(chan net.Conn, 1)
	go func() {
		natsio.Sleep(headStart, attemptDelay)
		conn, err := dialStaggered(race, d, ips[1:], port)
		if err == nil {
			endRace()
		}
		fallback <- conn
	}()

	first, err := d.DialContext(race, "tcp", addr)
	if err == nil {
		endRace()
	}
	endHeadStart()

	other := <-fallback
	if first == nil && other == nil {
		return nil, err
	}
	if first != nil && other != nil {
		_ = other.Close()
	}
	return cmp.Or(first, other), nil
}
