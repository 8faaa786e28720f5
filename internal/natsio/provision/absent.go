package provision

import (
	"context"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natsio/replicas"
)

const (
	absentPollInterval = 250 * time.Millisecond
	// longestHeartbeatGap allows for the reply to a heartbeat that follows a skipped one.
	longestHeartbeatGap = replicas.HeardWithin + absentPollInterval
)

// ListAbsentServers returns the servers that have not answered the leader of a stream since the update that returned
// updated. Such a server checks the new size against the storage limits that apply when it is back, and may then refuse it,
// even if it is smaller. NATS neither reports that nor retries.
func ListAbsentServers(ctx context.Context, js jetstream.JetStream, updated *jetstream.StreamInfo) []string {
	begin := time.Now()
	group := replicas.OfStream(updated)
	var age time.Duration // of the update, when group was described
	isSilent := func(f replicas.Follower) bool { return !f.HasAnsweredWithin(age) }
	isAway := func(f replicas.Follower) bool { return !f.HasAnsweredWithin(longestHeartbeatGap) }
	for elapsed := age; group.Any(isSilent) && elapsed < longestHeartbeatGap; {
		// A server that is restarting would soon answer, before it has caught up with the configuration.
		if elapsed >= replicas.AbsentAfter && group.Any(isAway) {
			return group.Names(isAway)
		}
		if !natsio.Sleep(ctx, absentPollInterval) {
			break
		}
		elapsed = time.Since(begin)
		attempt, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
		info, err := read.CurrentInfo(attempt, js, updated.Config.Name)
		cancel()
		if err == nil {
			group = replicas.OfStream(info)
			age = elapsed
		}
	}
	return group.Names(isSilent)
}
