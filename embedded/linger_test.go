package embedded

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

type slowWork struct{}

func (slowWork) Kind() string { return "slow" }

// beginSlowLeave returns while a node is leaving, and waits for a handler. finish lets that return, and waits for Leave.
func beginSlowLeave(t *testing.T, s *Server) (finish func() error) {
	t.Helper()
	node := must(cluster.New(s.Conn(), cluster.Config{Cluster: "shop", Log: slog.New(slog.DiscardHandler)}))
	t.Cleanup(func() { _ = node.Close() })
	waiting, markStarted := context.WithCancel(within(t, time.Minute))
	working, endWork := context.WithCancel(t.Context())
	cluster.Handle(node, func(context.Context, *cluster.Msg[slowWork]) error {
		markStarted()
		<-working.Done()
		return nil
	})
	must(0, node.Join(within(t, time.Minute)))
	must(0, node.Send(within(t, time.Minute), cluster.Any(), slowWork{}))
	<-waiting.Done()

	left := make(chan error, 1)
	go func() { left <- node.Leave(t.Context()) }()
	<-node.Leaving()
	return func() error {
		endWork()
		return <-left
	}
}

// disconnectStopWatcher does what nats-server does when its process has been starved for half a minute.
func disconnectStopWatcher(t *testing.T, s *Server) {
	t.Helper()
	list := func() []*server.ConnInfo {
		return must(s.inst.NATS.Connz(&server.ConnzOptions{Account: server.DEFAULT_SYSTEM_ACCOUNT, FilterSubject: wire.ServerStopping})).Conns
	}
	dropped := list()[0].Cid
	must(0, s.inst.NATS.DisconnectClientByID(dropped))
	natstest.Eventually(t, "the server watches its peers again", func() bool {
		conns := list()
		return len(conns) > 0 && conns[0].Cid != dropped
	})
}

func TestStoppingServersKeepTheQuorumForALeavingNode(t *testing.T) {
	t.Parallel()
	servers := startAll(t, configs(t, 3))
	finish := beginSlowLeave(t, servers[0])
	for _, s := range servers[1:] {
		disconnectStopWatcher(t, s)
	}

	closed := make(chan error, 2)
	for _, s := range servers[1:] {
		go func() { closed <- s.Close() }()
	}
	time.Sleep(3 * time.Second) // A server that does not linger stops within 1.2 s.
	if got := servers[0].inst.CountServers(); got < 2 {
		t.Errorf("%d server is running while a node is leaving, want a quorum", got)
	}
	if err := errors.Join(finish(), <-closed, <-closed); err != nil {
		t.Errorf("Leave and Close = %v, want nil", err)
	}
}

func TestServerLingersOnlyWhileThatHelps(t *testing.T) {
	natstest.Slow(t)
	const lingerLimit = 7 * time.Second
	t.Parallel()
	timeClose := func(t *testing.T, what string, s *Server, wantLinger bool) {
		t.Helper()
		began := time.Now()
		err := s.Close()
		if took := time.Since(began); err != nil || (took >= lingerLimit) != wantLinger {
			t.Errorf("%s: Close() = %v after %v, want nil, and lingering = %v", what, err, took, wantLinger)
		}
	}

	t.Run("the handler never returns", func(t *testing.T) {
		t.Parallel()
		servers := startAll(t, configs(t, 3))
		beginSlowLeave(t, servers[0])
		timeClose(t, "a single stop", servers[2], false)
		timeClose(t, "the end of the quorum", servers[1], true)
	})
	t.Run("the node dies", func(t *testing.T) {
		t.Parallel()
		servers := startAll(t, configs(t, 3))
		beginSlowLeave(t, servers[0])
		closeAll(servers[0])
		timeClose(t, "the end of the quorum", servers[1], false)
		timeClose(t, "without a quorum", servers[2], false)
	})
}
