//go:build long

package faults_test

import (
	"bytes"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"
)

// relay stands between nodes and NATS servers.
type relay struct {
	url string
	// route returns the URL of the server for the next connection.
	route func() string
	// rewrite, if not nil, changes what passes. It gets whole lines.
	rewrite func(toServer bool, data []byte) []byte
	// delay slows down all that passes.
	delay time.Duration

	wg    sync.WaitGroup
	mu    sync.Mutex
	ended bool
	conns []net.Conn
}

// newRelay starts a relay to a server. set may change its fields before that.
func newRelay(t *testing.T, url string, set func(*relay)) *relay {
	t.Helper()
	l, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	must(t, err)
	r := &relay{url: "nats://" + l.Addr().String(), route: func() string { return url }}
	set(r)
	r.wg.Go(func() {
		for {
			node, err := l.Accept()
			if err != nil {
				return
			}
			server, err := (&net.Dialer{}).DialContext(t.Context(), "tcp", strings.TrimPrefix(r.route(), "nats://"))
			if err != nil || !r.add(node, server) {
				_ = node.Close()
				continue
			}
			r.wg.Go(func() { r.pass(server, node, true) })
			r.wg.Go(func() { r.pass(node, server, false) })
		}
	})
	t.Cleanup(func() {
		_ = l.Close()
		r.mu.Lock()
		r.ended = true
		for _, c := range r.conns {
			_ = c.Close()
		}
		r.mu.Unlock()
		r.wg.Wait()
	})
	return r
}

func (r *relay) add(conns ...net.Conn) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.conns = append(r.conns, conns...)
	return !r.ended
}

// pass copies whole lines: everything that NATS sends ends with one.
func (r *relay) pass(to io.WriteCloser, from io.ReadCloser, toServer bool) {
	defer to.Close()
	defer from.Close()
	var data []byte
	buf := make([]byte, 64<<10)
	for {
		n, err := from.Read(buf)
		if err != nil {
			return
		}
		data = append(data, buf[:n]...)
		time.Sleep(r.delay) // The relay simulates a slow link.
		whole := bytes.LastIndexByte(data, '\n') + 1
		out := data[:whole]
		if r.rewrite != nil {
			out = r.rewrite(toServer, out)
		}
		if _, err := to.Write(out); err != nil {
			return
		}
		data = bytes.Clone(data[whole:])
	}
}
