package embedded

import (
	"slices"
	"testing"

	"github.com/catga/catga-go/embedded/internal/natsimpl/natsraft"
	"github.com/catga/catga-go/internal/natstest"
)

// At one entry per second, this rollback would take minutes.
func TestFormerLeaderDiscardsUncommittedWritesQuickly(t *testing.T) {
	t.Parallel()
	const uncommitted = 400
	cfgs := replaceableConfigs(t, 3)
	servers := startAll(t, cfgs)
	ctx := t.Context()
	must(0, put(ctx, replicated(t, servers[0].Conn()), "first"))
	at := slices.IndexFunc(servers, func(s *Server) bool { return s.inst.NATS.JetStreamIsStreamLeader("$G", "S") })
	if at < 0 {
		t.Fatal("the stream has lost its leader")
	}
	leader := servers[at]
	group := localStream(leader, "S").Cluster.RaftGroup
	closeAll(servers[(at+1)%3], servers[(at+2)%3])
	natstest.Eventually(t, "the leader has appended the writes", func() bool {
		must(0, leader.Conn().Publish("s.x", nil))
		log := natsraft.ListGroups(leader.inst.NATS)[group]
		return log.PIndex >= log.Committed+uncommitted || log.Leader == ""
	})
	closeAll(leader)

	others := startAll(t, []Config{cfgs[(at+1)%3], cfgs[(at+2)%3]})
	js := jetStream(t, others[0].Conn())
	for range uncommitted + 10 { // A shorter log would replace all those entries at once.
		must(0, put(ctx, js, ""))
	}
	former := startAll(t, cfgs[at:at+1])[0]
	if got, want := countMessages(former), messages(t, others[0].Conn()); got != want {
		t.Errorf("the former leader has %d of %d messages", got, want)
	}
}
