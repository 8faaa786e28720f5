package embedded

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/embedded/internal/natsimpl/natsraft"
	"github.com/catga/catga-go/internal/natstest"
)

// isolate closes the routes of a server until rejoin is called. Its own connection stays open.
func isolate(t *testing.T, s *Server) (rejoin func()) {
	t.Helper()
	rejoin = sync.OnceFunc(must(s.inst.Isolator.Begin(s.inst.NATS, nil, "test", s.inst.Go)))
	t.Cleanup(rejoin)
	natstest.Eventually(t, "the routes are closed", func() bool { return s.inst.NATS.NumRoutes() == 0 })
	return rejoin
}

// awaitStreamLeader returns the index of the server that leads the stream S.
func awaitStreamLeader(t *testing.T, servers ...*Server) (at int) {
	t.Helper()
	natstest.Eventually(t, "the stream has a leader", func() bool {
		at = slices.IndexFunc(servers, func(s *Server) bool { return s.inst.NATS.JetStreamIsStreamLeader("$G", "S") })
		return at >= 0
	})
	return at
}

// A leader that is cut off keeps its role for 10 to 20 s. The empty server has forgotten that it has elected a successor.
func TestEmptyServerDoesNotFollowADeposedLeader(t *testing.T) {
	t.Parallel()
	cfgs := replaceableConfigs(t, 3)
	servers := startAll(t, cfgs)
	ctx := within(t, 2*time.Minute)
	must(0, put(ctx, replicated(t, servers[0].Conn()), "first"))

	at := awaitStreamLeader(t, servers...)
	deposed := servers[at]
	wiped := servers[(at+1)%3]
	keeper := servers[(at+2)%3]
	group := localStream(deposed, "S").Cluster.RaftGroup
	awaitReplicas(t, jetStream(t, deposed.Conn()), 3)
	leadMetadata(t, deposed) // The empty server learns of the stream from the leader of the cluster.

	rejoinDeposed := isolate(t, deposed)
	awaitStreamLeader(t, wiped, keeper)
	must(0, put(ctx, jetStream(t, keeper.Conn()), "second"))
	acknowledged := []string{"first", "second"}

	rejoinKeeper := isolate(t, keeper)
	destroy(wiped)
	rejoinDeposed()
	var starting sync.WaitGroup
	var replacement *Server
	var startErr error
	starting.Go(func() { replacement, startErr = Start(ctx, cfgs[(at+1)%3]) })
	natstest.Eventually(t, "the empty server is connected", func() bool { return deposed.inst.CountServers() == 2 })

	for n := range 5 {
		id := fmt.Sprint("late", n)
		if put(within(t, time.Second), jetStream(t, deposed.Conn()), id) == nil {
			acknowledged = append(acknowledged, id)
		}
	}
	for id, peer := range natsraft.ListGroups(deposed.inst.NATS)[group].Peers {
		if silence, err := time.ParseDuration(peer.LastSeen); err == nil && silence < time.Second {
			t.Errorf("the deposed leader heard from %s (%s) %v ago, which would confirm its reads", peer.Name, id, silence)
		}
	}

	rejoinKeeper()
	starting.Wait()
	if startErr != nil {
		t.Fatal(startErr)
	}
	defer closeAll(replacement)

	js := jetStream(t, keeper.Conn())
	must(0, put(ctx, js, "last"))
	stored := readBodies(t, js)
	for _, id := range acknowledged {
		if !slices.Contains(stored, id) {
			natstest.Violationf(t, "the stream has %q, want the acknowledged message %q too", stored, id)
		}
	}
}

// readBodies returns the messages of the stream S.
func readBodies(t *testing.T, js jetstream.JetStream) (bodies []string) {
	t.Helper()
	natstest.Eventually(t, "the stream can be read", func() bool {
		ctx := within(t, 5*time.Second)
		stream, err := js.Stream(ctx, "S")
		if err != nil {
			return false
		}

		bodies = nil
		for seq := range stream.CachedInfo().State.LastSeq {
			m, err := stream.GetMsg(ctx, seq+1)
			if err != nil {
				return false
			}
			bodies = append(bodies, string(m.Data))
		}
		return true
	})
	return bodies
}
