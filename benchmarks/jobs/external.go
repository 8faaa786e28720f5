package jobs

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"
)

// Server is a running server for another suite.
type Server struct {
	URL string
	PID int
	// Close stops the server and deletes its data.
	Close func()
}

func (s *server) export() *Server { return &Server{URL: s.url, PID: s.pid, Close: s.end} }

// StartPostgres starts a PostgreSQL server that syncs each commit.
func StartPostgres(ctx context.Context) (*Server, error) {
	srv, err := startPostgres(ctx, true)
	if err != nil {
		return nil, err
	}
	return srv.export(), nil
}

// StartProgram starts the named program in a temporary directory, and waits until it greets the clients of a loopback
// port, as a gRPC server does. get says how to install the program.
func StartProgram(ctx context.Context, name, get string, port int, args ...string) (*Server, error) {
	path, err := find(name, get)
	if err != nil {
		return nil, err
	}
	p, err := newProgram()
	if err != nil {
		return nil, err
	}
	if err := p.start(path, args...); err != nil {
		return nil, p.failed(err)
	}
	address := fmt.Sprintf("127.0.0.1:%d", port)
	if err := until(ctx, func() (bool, error) { return greets(address), nil }); err != nil {
		return nil, p.failed(err)
	}
	return p.server(address).export(), nil
}

// greets reports whether a server sends something on a new connection. A successful dial is not enough, because a
// program may listen briefly to check that its port is free.
func greets(address string) bool {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return false
	}
	defer conn.Close()
	_ = conn.SetReadDeadline(time.Now().Add(time.Second))
	n, _ := conn.Read(make([]byte, 1))
	return n > 0
}

// IsMissing reports whether a server failed to start because it is not installed.
func IsMissing(err error) bool {
	_, ok := errors.AsType[*missingError](err)
	return ok
}

// MeasureUsage returns the CPU time, and the memory in bytes, of the given processes and their children. Both are 0 on
// platforms other than Linux.
func MeasureUsage(pids []int) (cpu time.Duration, memory int64, err error) { return used(pids) }
