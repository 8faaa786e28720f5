package peering

import (
	"io"
	"net"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/embedded/internal/instance"
	"github.com/catga/catga-go/internal/natstest"
)

func TestSlowServerCountsAsRunningUntilItRefusesConnections(t *testing.T) {
	natstest.Scenario(t)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	var isSlow atomic.Bool
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			if !isSlow.Load() {
				_, _ = io.WriteString(conn, `INFO {"server_id":"1","server_name":"s1","cluster":"shop"}`+"\r\nPONG\r\n")
			}
			_, _ = io.Copy(io.Discard, conn)
			_ = conn.Close()
		}
	}()

	spec := instance.Spec{
		Options: &server.Options{ServerName: "s2", Cluster: server.ClusterOpts{Name: "shop"}},
		Peers:   []string{listener.Addr().String()},
	}
	var check RouteCheck
	findsServer := func() bool {
		check.search(t.Context(), spec)
		return slices.Equal(check.running, []string{"s1"})
	}
	natstest.Eventually(t, "the server responds", findsServer)

	isSlow.Store(true)
	if !findsServer() {
		t.Errorf("after a probe that timed out, the running servers are %q, want s1", check.running)
	}

	_ = listener.Close()
	natstest.Eventually(t, "the stopped server is forgotten", func() bool { return !findsServer() })
}
