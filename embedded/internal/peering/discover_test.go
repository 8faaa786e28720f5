package peering

import (
	"io"
	"net"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/embedded/internal/instance"
	"github.com/catga/catga-go/internal/natstest"
)

// A plain nats-server accepts every question, so it cannot say that no voter is missing.
func TestClusterOfPlainServersMayHaveAVacancy(t *testing.T) {
	natstest.Scenario(t)
	old, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer old.Close()
	go func() {
		for {
			conn, err := old.Accept()
			if err != nil {
				return
			}
			_, _ = io.WriteString(conn, `INFO {"server_id":"1","server_name":"old","cluster":"shop"}`+"\r\nPONG\r\n")
			_, _ = io.Copy(io.Discard, conn)
			_ = conn.Close()
		}
	}()
	spec := instance.Spec{
		Options: &server.Options{ServerName: "new", Cluster: server.ClusterOpts{Name: "shop"}},
		Peers:   []string{old.Addr().String()},
	}
	var found Discovery
	natstest.Eventually(t, "the server responds", func() bool {
		found = Discover(t.Context(), spec)
		return found[0].IsRunning()
	})
	if !found.HasVacancy(t.Context(), spec) {
		t.Error("the cluster counts as complete")
	}
}
