package cases_test

import (
	"net"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natsio/natsconn"
	"github.com/catga/catga-go/internal/natstest"
)

// pipeDialer is the in-memory network of a user's test.
type pipeDialer struct{ server nats.InProcessConnProvider }

func (d pipeDialer) Dial(_, _ string) (net.Conn, error) { return d.server.InProcessConn() }

// socketDialer is a user's way of opening real sockets.
type socketDialer struct{}

func (socketDialer) Dial(network, addr string) (net.Conn, error) { return net.Dial(network, addr) }

func dialEmbedded(t *testing.T, cfg embedded.Config) (*nats.Conn, error) {
	srv, err := embedded.Start(t.Context(), cfg)
	if err != nil {
		return nil, err
	}
	t.Cleanup(func() { _ = srv.Close() })
	return srv.Dial(t.Context())
}

// A node that waited for a timer of the kernel would stop the fake clock, so that this test hangs.
func TestNodesRunInFakeTimeWithoutATestKit(t *testing.T) {
	const url = "nats://127.0.0.1:4222" // The dialers ignore it.
	for name, dial := range map[string]func(*testing.T) (*nats.Conn, error){
		"embedded": func(t *testing.T) (*nats.Conn, error) { return dialEmbedded(t, embedded.Config{}) },
		"embedded with files": func(t *testing.T) (*nats.Conn, error) {
			return dialEmbedded(t, embedded.Config{Dir: t.TempDir()})
		},
		"own server": func(t *testing.T) (*nats.Conn, error) {
			return nats.Connect("", nats.InProcessServer(natstest.Memory(t).Server))
		},
		"own dialer": func(t *testing.T) (*nats.Conn, error) {
			return nats.Connect(url, nats.SetCustomDialer(pipeDialer{natstest.Memory(t).Server}))
		},
		"own dialer under Dial": func(t *testing.T) (*nats.Conn, error) {
			return cluster.Dial(t.Context(), url, nats.SetCustomDialer(pipeDialer{natstest.Memory(t).Server}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				nc, err := dial(t)
				check(t, err)
				defer nc.Close()

				node, err := cluster.New(nc, cluster.Config{Cluster: "shop"})
				check(t, err)
				defer node.Close()
				check(t, node.Join(t.Context()))

				time.Sleep(30 * time.Second) // The lease is renewed several times.
				check(t, node.Leave(t.Context()))
			})
		})
	}
}

// The nodes on these connections must get the timer of the kernel, or they would poll their leases.
func TestRealSocketsAreRecognized(t *testing.T) {
	natstest.Scenario(t)
	url := natstest.Start(t).URL()
	for name, dial := range map[string]func() (*nats.Conn, error){
		"nats.Connect": func() (*nats.Conn, error) { return nats.Connect(url) },
		"Dial":         func() (*nats.Conn, error) { return cluster.Dial(t.Context(), url) },
		"own dialer under Dial": func() (*nats.Conn, error) {
			return cluster.Dial(t.Context(), url, nats.SetCustomDialer(socketDialer{}))
		},
		"embedded with a listener": func() (*nats.Conn, error) { return dialEmbedded(t, embedded.Config{Addr: "127.0.0.1:0"}) },
	} {
		nc, err := dial()
		check(t, err)
		if !natsconn.UsesSockets(nc) || natsconn.IsIsolated(nc) {
			t.Errorf("%s: UsesSockets() = %t and IsIsolated() = %t, want true and false", name, natsconn.UsesSockets(nc), natsconn.IsIsolated(nc))
		}
		nc.Close()
	}
}
