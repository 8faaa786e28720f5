package histories

import (
	"flag"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

var passes = flag.Int("passes", 1, "how often each fault is injected")

func TestMain(m *testing.M) {
	natstest.AsRole(runClient)
	natstest.Main(m)
}

type fault struct {
	name   string
	inject func()
}

func TestHistoriesAreStrictlySerializable(t *testing.T) {
	for _, servers := range []int{1, 3} {
		t.Run(fmt.Sprint("servers=", servers), func(t *testing.T) {
			t.Parallel()
			l := newLab(t, servers, noBug)

			var faults []fault
			if servers > 1 { // This comes first, while each server still has a client.
				faults = append(faults, fault{"isolate the leader", l.isolateLeader})
			}
			faults = append(faults,
				fault{"kill a client", l.killClient},
				fault{"pause the leader", l.pauseLeader},
				fault{"kill the leader", l.killLeader},
			)

			for _, f := range slices.Repeat(faults, *passes) {
				l.checkHistory(f.name, l.playRound(f.inject))
			}
		})
	}
}

func (l *lab) checkHistory(fault string, history []call) {
	outcomes := map[outcome]int{}
	for _, c := range history {
		outcomes[c.response.Outcome]++
	}
	l.t.Logf("round %d, %s: %v", l.round, fault, outcomes)

	got, info := judge(history)
	if got == porcupine.Unknown {
		natstest.SetupFailedf(l.t, "the search for a serial order has timed out")
	}
	if got == porcupine.Illegal {
		diagram := filepath.Join(l.t.ArtifactDir(), fmt.Sprint(l.round, ".html"))
		natstest.Violationf(l.t, "round %d has no serial order: see %s", l.round, diagram)
		if err := porcupine.VisualizePath(model, info, diagram); err != nil {
			l.t.Error(err)
		}
	}
}

func (l *lab) findLeader() *natstest.Server {
	all := l.servers.Servers
	if len(all) == 1 {
		return all[0]
	}

	nc := natstest.Dial(l.t, l.servers.URL())
	defer nc.Close()
	js, _ := jetstream.New(nc) // Only options can make it fail.

	leader := -1
	natstest.Eventually(l.t, "the store has a leader", func() bool {
		stream, err := js.Stream(l.t.Context(), wire.Cluster("shop").StateBucket("registers").Stream())
		if err == nil {
			leader = slices.IndexFunc(all, func(s *natstest.Server) bool { return s.Name() == stream.CachedInfo().Cluster.Leader })
		}
		return leader >= 0
	})
	return all[leader]
}

func (l *lab) isolateLeader() {
	heal := l.servers.Partition(l.findLeader(), l.random.IntN(2) == 0)
	time.Sleep(10 * time.Second) // The others elect a successor.
	heal()
}

func (l *lab) pauseLeader() {
	leader := l.findLeader()
	leader.Pause()
	time.Sleep(time.Duration(3+l.random.IntN(6)) * time.Second) // Requests time out, and arrive nevertheless.
	leader.Resume()
}

func (l *lab) killLeader() { l.findLeader().Restart(l.t) }

func (l *lab) killClient() {
	n := l.random.IntN(clientCount)
	successor := l.startClient(n)

	l.mu.Lock()
	defer l.mu.Unlock()
	l.clients[n].Kill()
	l.clients[n] = successor
}
