package peering

import (
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/embedded/internal/instance"
	"github.com/catga/catga-go/internal/natstest"
)

// fakePeer answers probes as the plain nats-server s1 would.
type fakePeer struct {
	listener net.Listener
	isSilent atomic.Bool
}

// startFakePeer returns a fakePeer, and the Spec of another server of its cluster.
func startFakePeer(t *testing.T) (*fakePeer, instance.Spec) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	peer := &fakePeer{listener: listener}
	var serving sync.WaitGroup
	serving.Go(peer.serve)
	t.Cleanup(func() {
		_ = listener.Close()
		serving.Wait()
	})
	return peer, instance.Spec{
		Options: &server.Options{ServerName: "s2", Cluster: server.ClusterOpts{Name: "shop"}},
		Peers:   []string{listener.Addr().String()},
	}
}

func (p *fakePeer) serve() {
	for {
		conn, err := p.listener.Accept()
		if err != nil {
			return
		}
		if !p.isSilent.Load() {
			_, _ = io.WriteString(conn, `INFO {"server_id":"1","server_name":"s1","cluster":"shop"}`+"\r\nPONG\r\n")
		}
		_, _ = io.Copy(io.Discard, conn)
		_ = conn.Close()
	}
}

// A plain nats-server accepts every question, so it cannot say that no voter is missing.
func TestClusterOfPlainServersMayHaveAVacancy(t *testing.T) {
	natstest.Scenario(t)
	_, spec := startFakePeer(t)
	var found Discovery
	natstest.Eventually(t, "the server responds", func() bool {
		found = Discover(t.Context(), spec)
		return found[0].IsRunning()
	})
	if !found.HasVacancy(t.Context(), spec) {
		t.Error("the cluster counts as complete")
	}
}
