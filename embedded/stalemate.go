package embedded

import (
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/embedded/internal/filestore"
)

// A power failure can keep the removal of a stream's last synced block, and lose the blocks after it. The replica then ends
// before its Raft snapshot, and waits for a leader to send it messages that were deleted. If that has happened on all servers,
// none of them can lead. The server then restarts with those messages marked as deleted, and its Raft log supplies the rest.

// stalemateTimeout leaves time for the election of any replica that is complete.
const stalemateTimeout = 15 * time.Second

// checkStalemate returns a restartError if replicas have waited in vain for a leader.
func (i *instance) checkStalemate() error {
	behind := i.report.Select(func(c *filestore.Copy) bool { return c.Unfetched.Last > 0 })
	if len(behind) == 0 {
		return nil
	}
	var streams map[string]server.StreamDetail
	if info, err := i.srv.Jsz(&server.JSzOptions{Streams: true}); err == nil && info.Meta != nil && info.Meta.Leader != "" {
		streams = indexStreams(info)
	}
	var stuck []string
	for _, c := range behind {
		if s := streams[c.Name]; s.Cluster != nil && s.Cluster.Leader == "" && s.State.LastSeq < c.Unfetched.Last {
			stuck = append(stuck, c.Name)
		}
	}
	const doubt = "a stalemate"
	if len(stuck) == 0 {
		delete(i.doubtedSince, doubt)
	} else if i.hasDoubtLasted(doubt, stalemateTimeout) {
		return &restartError{stuck: stuck}
	}
	return nil
}

// breakStalemate prepares the streams that were stuck before the restart.
func (i *instance) breakStalemate() error {
	for _, name := range i.set.restart.stuck {
		if c := i.report.Copies[name]; c != nil && c.Unfetched.Last > 0 {
			i.log.loud.Warn("no replica of a stream can lead after a power failure: replaying it from its Raft log", "stream", name)
			if err := i.store.SkipUnfetched(c); err != nil {
				return err
			}
		}
	}
	return nil
}
