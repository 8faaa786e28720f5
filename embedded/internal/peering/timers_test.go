package peering

import (
	"net"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/embedded/internal/instance"
	"github.com/catga/catga-go/internal/natstest"
)

func TestSilentPeerDoesNotMeanStockTimers(t *testing.T) {
	natstest.Scenario(t)
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	spec := instance.Spec{Options: &server.Options{}, Peers: []string{silent.Addr().String()}}
	if FindStockTimers(t.Context(), spec) {
		t.Error("FindStockTimers() = true, want false")
	}
}
