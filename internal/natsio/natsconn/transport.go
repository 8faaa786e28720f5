package natsconn

import (
	"net"
	"syscall"

	"github.com/nats-io/nats.go"
)

// Isolator is implemented by an in-process server that knows who can reach it.
type Isolator interface {
	// IsIsolated reports whether the server has no socket, so that all its clients are in this process.
	IsIsolated() bool
}

// IsIsolated reports whether all clients of the server of nc are known to be in this process.
func IsIsolated(nc *nats.Conn) bool {
	srv, ok := nc.Opts.InProcessServer.(Isolator)
	return ok && srv.IsIsolated()
}

// UsesSockets reports whether nc or its in-process server is known to use sockets of the operating system.
func UsesSockets(nc *nats.Conn) bool {
	if nc.Opts.InProcessServer != nil {
		srv, ok := nc.Opts.InProcessServer.(Isolator)
		return ok && !srv.IsIsolated()
	}

	switch d := nc.Opts.CustomDialer.(type) {
	case nil, *net.Dialer:
		return true
	case *dialer:
		return d.custom == nil || d.hasSystemSocket()
	default:
		return false
	}
}

func (d *dialer) hasSystemSocket() bool {
	s := d.current.Load()
	if s == nil {
		return false
	}
	_, ok := s.Conn.(syscall.Conn)
	return ok
}
