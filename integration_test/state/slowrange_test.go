package state_test

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/state"
)

// slowDownlink delivers the replies of a server at 4 Mbit/s.
type slowDownlink struct {
	server *server.Server
	onRead atomic.Pointer[func(received []byte)]
}

func (l *slowDownlink) InProcessConn() (net.Conn, error) {
	conn, err := l.server.InProcessConn()
	return slowConn{conn, l}, err
}

type slowConn struct {
	net.Conn
	link *slowDownlink
}

func (c slowConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	time.Sleep(time.Duration(n) * 2 * time.Microsecond) // The transfer takes that long.
	if onRead := c.link.onRead.Load(); onRead != nil {
		(*onRead)(p[:n])
	}
	return n, err
}

// With a cluster name and one replica, a node takes a silence of four seconds for a restart of the server. Each of these reads
// takes longer than that.
func TestSlowRangeDoesNotStartOver(t *testing.T) {
	natstest.Heavy(t)
	const keys, long = 2500, 900
	for name, c := range map[string]struct {
		prefix, value string
		limit         int
	}{
		"names":  {prefix: strings.Repeat("k", long), limit: 1},
		"values": {prefix: "k", value: strings.Repeat("v", long), limit: keys},
	} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				srv := natstest.Memory(t, func(o *server.Options) { o.Cluster.Name = "east" })
				writer, _ := openLogged[string](t, srv.Dial(t))
				changeKeys(t, writer, c.prefix, keys, func(tx *state.Tx[string], key string) { tx.Set(key, c.value) })

				link := &slowDownlink{server: srv.Server}
				t.Cleanup(func() { time.Sleep(time.Second) }) // The last transfer ends after the connection has closed.
				nc := natstest.Dial(t, "", nats.InProcessServer(link))
				reader, _ := openLogged[string](t, nc)
				link.onRead.Store(new(func(received []byte) {
					if strings.Contains(string(received), "vvv") { // The end of the page is newer than its beginning.
						_, _ = writer.Update(t.Context(), "k02499", func(*string) error { return nil })
					}
				}))
				defer link.onRead.Store(nil)

				ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
				defer cancel()
				_, received := countReceived(nc, func() {
					if page, err := reader.Range(ctx, state.Query{Limit: c.limit}); err != nil || len(page) != c.limit {
						t.Errorf("Range() has %d entries (%v), want %d", len(page), err, c.limit)
					}
				})
				if most := 2 * keys * long; received > most {
					t.Errorf("Range() has downloaded %d bytes, want at most %d", received, most)
				}
			})
		})
	}
}
