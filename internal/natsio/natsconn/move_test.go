package natsconn_test

import (
	"net"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio/natsconn"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/natstest/testbed"
)

// linkDialer reaches each address through its link.
type linkDialer map[string]*testbed.Link

func (d linkDialer) Dial(_, addr string) (net.Conn, error) { return d[addr].InProcessConn() }

// startLinkedServer starts a server that has the stream S.
func startLinkedServer(t *testing.T) *testbed.Link {
	t.Helper()
	s, err := testbed.Start(t.Context(), testbed.Config{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)

	js, _ := jetstream.New(s.Conn()) // Only options can make it fail.
	natstest.CreateStream(t, js, jetstream.StreamConfig{Name: "S", Storage: jetstream.MemoryStorage})
	return s.NewLink("client")
}

func TestConnectionMovesOnlyIfItCannotSend(t *testing.T) {
	delay := func(d time.Duration) func() time.Duration { return func() time.Duration { return d } }
	for name, c := range map[string]struct {
		trouble  func(nc *nats.Conn, own, other *testbed.Link)
		wantMove bool
	}{
		"the server has stopped reading": {wantMove: true, trouble: func(_ *nats.Conn, own, _ *testbed.Link) {
			own.HoldConnections(time.Minute)
		}},
		"the pongs are late": {trouble: func(_ *nats.Conn, own, _ *testbed.Link) {
			own.SetLatency(delay(900 * time.Millisecond))
		}},
		"all servers are slow, as they are to a busy process": {trouble: func(_ *nats.Conn, own, other *testbed.Link) {
			own.SetLatency(delay(1500 * time.Millisecond))
			other.SetLatency(delay(1500 * time.Millisecond))
		}},
		"a large write ends during the search": {trouble: func(nc *nats.Conn, own, _ *testbed.Link) {
			own.SetBandwidth(1 << 20)
			_ = nc.Publish("large", make([]byte, 512<<10)) // It takes 4 s.
		}},
	} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				own := startLinkedServer(t)
				other := startLinkedServer(t)
				links := linkDialer{"127.0.0.1:1": own, "127.0.0.1:2": other}
				nc, err := natsconn.Connect(t.Context(), "127.0.0.1:1,127.0.0.1:2", nats.DontRandomize(), nats.SetCustomDialer(links))
				if err != nil {
					t.Fatal(err)
				}
				defer nc.Close()
				first := nc.ConnectedServerId()

				c.trouble(nc, own, other)
				began := time.Now()
				natsconn.SeekQuorum(t.Context(), nc, "S")
				time.Sleep(200 * time.Millisecond) // A reconnect takes half as long.

				if hasMoved := nc.ConnectedServerId() != first; hasMoved != c.wantMove {
					t.Errorf("after %v, moved = %t, want %t", time.Since(began), hasMoved, c.wantMove)
				}
			})
		})
	}
}
