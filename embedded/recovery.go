package embedded

import (
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// awaitRecovery waits until a clustered server can shut down safely. While nats-server applies the metadata that it has
// recovered, a shutdown makes it skip the remaining consumers, and then store a snapshot without them. That server never
// replicates them again, although it passes its health check. A crash at that moment is harmless.
func (i *instance) awaitRecovery() {
	tick := time.NewTicker(readyTick)
	defer tick.Stop()
	for i.srv.JetStreamIsClustered() && i.isApplyingMetadata() {
		<-tick.C
	}
}

// isApplyingMetadata reports whether the recovery of the metadata has begun and not finished. It begins with the first
// route, and then needs no other server.
func (i *instance) isApplyingMetadata() bool {
	hasBegun := i.srv.NumRemotes() > 0 || i.countRaftGroups() > 0
	return hasBegun && strings.Contains(i.srv.Healthz(&server.HealthzOptions{JSMetaOnly: true}).Error, "still recovering")
}

// countRaftGroups counts the replicas of streams and consumers that the server has started.
func (i *instance) countRaftGroups() int {
	account := i.srv.GlobalAccount().Name
	return len((*i.srv.Raftz(&server.RaftzOptions{AccountFilter: account}))[account])
}
