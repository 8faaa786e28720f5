package isolation

import (
	"context"
	"maps"
	"reflect"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/embedded/internal/natsimpl"
	"github.com/catga/catga-go/internal/natsio"
)

// reconnectTime is how long the routes may take to return. nats-server dials once per second.
const reconnectTime = 3 * time.Second

// suspendCampaigns keeps a replica from standing for election until its routes are back. nats-server has no pre-vote, so an
// isolated replica would raise its term, and depose a healthy leader on its return.
func (p *period) suspendCampaigns(ctx context.Context, node server.RaftNode) {
	mu, isObserver := findObserverFlag(node)
	if mu == nil || isObserver == nil { // CanSuspendCampaigns reports it.
		return
	}
	// A hung write can hold the lock. Between IsObserver and SetObserver, the expired election timer would then get its turn.
	mu.Lock()
	wasObserver := *isObserver
	*isObserver = true
	mu.Unlock()
	if wasObserver {
		return
	}
	<-p.ended
	natsio.Sleep(ctx, reconnectTime)
	node.SetObserver(false)
}

// CanSuspendCampaigns reports whether a running clustered server has the private fields that keep it from standing for election
// while it is isolated.
func CanSuspendCampaigns(srv *server.Server) bool {
	mu, isObserver := findObserverFlag(listRaftNodes(srv)[natsimpl.MetaGroup])
	return mu != nil && isObserver != nil
}

// findObserverFlag returns nil for a part that this version of nats-server lacks.
func findObserverFlag(node server.RaftNode) (mu sync.Locker, isObserver *bool) {
	mu, _ = node.(sync.Locker)
	return mu, addressOf[*bool](findField(reflect.ValueOf(node), "observer"))
}

func listRaftNodes(srv *server.Server) map[string]server.RaftNode {
	mu := addressOf[*sync.RWMutex](findField(reflect.ValueOf(srv), "rnMu"))
	nodes := addressOf[*map[string]server.RaftNode](findField(reflect.ValueOf(srv), "raftNodes"))
	if mu == nil || nodes == nil {
		return nil
	}
	mu.RLock()
	defer mu.RUnlock()
	return maps.Clone(*nodes)
}
