package peering

import (
	"slices"
	"testing"

	"github.com/catga/catga-go/internal/natstest"
)

func TestSlowServerCountsAsRunningUntilItRefusesConnections(t *testing.T) {
	natstest.Scenario(t)
	peer, spec := startFakePeer(t)
	var check RouteCheck
	findsServer := func() bool {
		check.search(t.Context(), spec)
		return slices.Equal(check.running, []string{"s1"})
	}
	natstest.Eventually(t, "the server responds", findsServer)

	peer.isSilent.Store(true)
	if !findsServer() {
		t.Errorf("after a probe that timed out, the running servers are %q, want s1", check.running)
	}

	_ = peer.listener.Close()
	natstest.Eventually(t, "the stopped server is forgotten", func() bool { return !findsServer() })
}
