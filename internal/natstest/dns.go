package natstest

import (
	"context"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// NameServer is a DNS server that can lose or delay its answers. It speaks DNS over TCP, which also works on pipes and
// therefore in fake time. The zero value knows no names.
type NameServer struct {
	mu       sync.Mutex
	addrs    map[string][]string
	loss     float64
	delay    time.Duration
	queries  int
	conns    map[net.Conn]bool
	isClosed bool
}

// Set replaces the IP addresses of a name.
func (n *NameServer) Set(name string, ips ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()

	if n.addrs == nil {
		n.addrs = map[string][]string{}
	}
	n.addrs[strings.TrimSuffix(name, ".")] = ips
}

// SetLoss sets the share of the queries that get no answer, from 0 to 1.
func (n *NameServer) SetLoss(share float64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.loss = share
}

// SetDelay sets how long an answer takes.
func (n *NameServer) SetDelay(delay time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.delay = delay
}

// Queries returns the number of queries so far.
func (n *NameServer) Queries() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.queries
}

// Resolver returns a resolver that asks only this server.
func (n *NameServer) Resolver() *net.Resolver {
	return &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		go n.serveQuery(server)
		return client, nil
	}}
}

// ReplaceDNS returns a name server that answers all lookups of this process during a test, which must not be parallel.
func ReplaceDNS(t testing.TB) *NameServer {
	n := new(NameServer)
	before := net.DefaultResolver
	net.DefaultResolver = n.Resolver()

	t.Cleanup(func() {
		net.DefaultResolver = before
		n.close()
	})
	return n
}

// Listen serves other processes until the end of the test, and returns the TCP address.
func (n *NameServer) Listen(t testing.TB) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	var serving sync.WaitGroup
	serving.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			serving.Go(func() { n.serveQuery(conn) })
		}
	})

	t.Cleanup(func() {
		_ = listener.Close()
		n.close()
		serving.Wait()
	})
	return listener.Addr().String()
}

// close makes pending and later lookups fail immediately.
func (n *NameServer) close() {
	n.mu.Lock()
	defer n.mu.Unlock()

	n.isClosed = true
	for conn := range n.conns {
		_ = conn.Close()
	}
}

func (n *NameServer) serveQuery(conn net.Conn) {
	defer conn.Close()

	var size [2]byte // big-endian
	if _, err := io.ReadFull(conn, size[:]); err != nil {
		return
	}
	query := make([]byte, int(size[0])<<8|int(size[1]))
	if _, err := io.ReadFull(conn, query); err != nil {
		return
	}

	answer, due := n.acceptQuery(conn, query)
	_ = conn.SetReadDeadline(due)
	_, _ = io.Copy(io.Discard, conn) // This waits until the answer is due, or the client gives up.
	_, _ = conn.Write(append([]byte{byte(len(answer) >> 8), byte(len(answer))}, answer...))

	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.conns, conn)
}

// acceptQuery returns the answer and when to send it. That time is zero if the query is lost.
func (n *NameServer) acceptQuery(conn net.Conn, query []byte) (answer []byte, due time.Time) {
	n.mu.Lock()
	defer n.mu.Unlock()

	if n.isClosed {
		return nil, time.Now()
	}
	if n.conns == nil {
		n.conns = map[net.Conn]bool{}
	}
	n.conns[conn] = true
	n.queries++

	if rand.Float64() < n.loss {
		return nil, time.Time{}
	}
	return encodeAnswer(query, n.addrs), time.Now().Add(n.delay)
}

// encodeAnswer answers a question (RFC 1035) with all addresses of its type.
func encodeAnswer(query []byte, addrs map[string][]string) []byte {
	const headerSize, typeA = 12, 1

	var labels []string
	end := headerSize
	for query[end] != 0 {
		next := end + 1 + int(query[end])
		labels = append(labels, string(query[end+1:next]))
		end = next
	}
	kind := query[end+2]

	// The header describes an authoritative answer to one question. The question ends with its type and class.
	answer := slices.Concat(query[:2], []byte{0x85, 0x80, 0, 1, 0, 0, 0, 0, 0, 0}, query[headerSize:end+5])
	for _, text := range addrs[strings.Join(labels, ".")] {
		ip := netip.MustParseAddr(text)
		if ip.Is4() != (kind == typeA) {
			continue
		}

		// A record has a pointer to the name, the type, the class IN, a TTL of 0 and the address. The header counts it.
		answer = append(answer, 0xc0, headerSize, 0, kind, 0, 1, 0, 0, 0, 0, 0, byte(ip.BitLen()/8))
		answer = append(answer, ip.AsSlice()...)
		answer[7]++
	}
	return answer
}
