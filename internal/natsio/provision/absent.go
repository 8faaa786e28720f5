package provision

import (
	"context"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
)

const (
	// absentAfter covers one heartbeat of a stream's leader. A server that misses it may have missed the update too.
	absentAfter        = 1250 * time.Millisecond
	absentPollInterval = 250 * time.Millisecond
)

// ListAbsentServers returns the servers that have not answered the leader of a stream since the update that returned
// updated. Such a server checks the new size against the storage limits that apply when it is back, and may then refuse it,
// even if it is smaller. NATS neither reports that nor retries.
func ListAbsentServers(ctx context.Context, js jetstream.JetStream, updated *jetstream.StreamInfo) []string {
	begin := time.Now()
	absent := listSilentFollowers(updated.Cluster, 0)
	var elapsed time.Duration
	for len(absent) > 0 && elapsed < absentAfter && natsio.Sleep(ctx, absentPollInterval) {
		elapsed = time.Since(begin)
		attempt, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
		info, err := read.CurrentInfo(attempt, js, updated.Config.Name)
		cancel()
		if err == nil {
			absent = listSilentFollowers(info.Cluster, elapsed)
		}
	}
	return absent
}

// listSilentFollowers returns the followers from which a leader has not heard within a period.
func listSilentFollowers(group *jetstream.ClusterInfo, period time.Duration) (servers []string) {
	if group == nil {
		return nil
	}
	for _, peer := range group.Replicas {
		hasNeverAnswered := peer.Active == 0 && !peer.Current
		if hasNeverAnswered || peer.Offline || peer.Active >= period {
			servers = append(servers, peer.Name)
		}
	}
	return servers
}
