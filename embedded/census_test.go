package embedded

import (
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

// nats-server drops the connections of a process that has been starved.
func TestServersAnswerAfterTheirSystemConnectionsWereDropped(t *testing.T) {
	t.Parallel()
	servers := startAll(t, namedConfigs(t, 3))
	for _, s := range servers {
		for _, c := range must(s.inst.NATS.Connz(&server.ConnzOptions{Account: server.DEFAULT_SYSTEM_ACCOUNT})).Conns {
			_ = s.inst.NATS.DisconnectClientByID(c.Cid) // It may have closed meanwhile.
		}
	}

	sys := must(servers[0].System(t.Context()))
	defer sys.Close()
	for _, subject := range []string{wire.StreamCensus, wire.ClusterIdentity, wire.SyncServer(servers[0].Name())} {
		natstest.Eventually(t, "a server answers "+subject, func() bool {
			_, err := sys.Request(subject, nil, 10*time.Second)
			return err == nil
		})
	}
}
