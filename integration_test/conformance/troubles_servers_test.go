package conformance

import (
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/natstest/machine"
	"github.com/catga/catga-go/internal/natstest/testbed"
)

func TestTroublesOfThreeServers(t *testing.T) {
	natstest.Simulated(t)

	// Server 1 leads all streams, and server 2 has the node that makes the calls.
	for number := 1; number <= 3; number++ {
		runOnThreeServers(t, fmt.Sprint("restart ", number), func(s *stage, servers *testbed.Cluster) {
			s.must(servers.Peer(number).Stop())
			pass(troubleTime)
			s.must(servers.Resume(s.ctx))
		})
	}

	// A crashed server hands nothing over, so its streams have no leader until an election timeout has passed.
	runOnThreeServers(t, "election", func(s *stage, servers *testbed.Cluster) {
		s.must(servers.Peer(1).Crash())
		pass(troubleTime)
		s.must(servers.Resume(s.ctx))
	})

	runOnThreeServers(t, "pause", func(s *stage, servers *testbed.Cluster) {
		for number := 1; number <= 3; number++ {
			servers.Peer(number).Isolate()
			defer servers.Peer(number).Heal()
		}
		s.pause()
	})
}

func runOnThreeServers(t *testing.T, name string, trouble func(*stage, *testbed.Cluster)) {
	t.Run(name, func(t *testing.T) {
		natstest.Bubble(t, func(t *testing.T) {
			s, servers := newEmptyClusterStage(t)
			s.startNodes()
			s.arrange = func() { assignRoles(s, servers) }
			s.runTrouble(func() { trouble(s, servers) })
		})
	})
}

func newEmptyClusterStage(t *testing.T) (*stage, *testbed.Cluster) {
	t.Helper()
	t.Cleanup(func() { pass(time.Minute) }) // Stopped servers leave goroutines that wait for a timer.
	overtakeRealClock()
	servers, err := testbed.StartCluster(t.Context(), testbed.ClusterConfig{
		Dir:          t.TempDir(),
		Servers:      3,
		Cores:        4,
		Configure:    func(int, *server.Options) {},
		RouteLatency: func() time.Duration { return 200 * time.Microsecond },
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(servers.Close)

	link := servers.NewLink("nodes")
	t.Cleanup(machine.Enter(machine.Machine{Network: servers.Behind(link)}))
	return newEmptyStage(t, servers, link, servers.URLs()), servers
}

func moveLeadersToFirstServer(s *stage, servers *testbed.Cluster) {
	for range 8 { // Each step down picks one of the two other servers.
		for _, number := range []int{2, 3} {
			s.must(servers.Peer(number).StepDown())
			pass(200 * time.Millisecond)
		}
	}
}

// assignRoles moves the leaders to server 1, the calling node to server 2 and the worker to server 3. Without that, a
// server would have neither leaders nor clients after its first restart.
func assignRoles(s *stage, servers *testbed.Cluster) {
	moveLeadersToFirstServer(s, servers)

	for i, n := range []*cluster.Node{s.node, s.worker} {
		for n.Conn().ConnectedServerName() != servers.Peer(i+2).Running().Name() {
			s.must(n.Conn().ForceReconnect())
			pass(time.Second)
		}
	}
	pass(10 * time.Second)
}
