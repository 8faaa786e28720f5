package state

import (
	"context"
	"time"

	"github.com/catga/catga-go/internal/natsio/read"
)

// A server that does not sync every write loses the last ones in a power cut, and then reuses their sequences. A scanner
// that continued after its revision would keep the lost values, and skip new ones.

// minRebootTime is less than a machine needs to serve again after a power cut, and more than the interval of a watcher's polls.
const minRebootTime = 4 * time.Second

// checkHistory returns errRescan if NATS may have lost messages that the scanner has read. It has to be called after each
// reply, and makes no request unless there was an interruption.
func (s *scanner) checkHistory(ctx context.Context) error {
	server, now := s.nc.ConnectedServerId(), time.Now()

	mayHaveRestarted, err := s.mayHaveRestarted(ctx, server)
	if err == nil && mayHaveRestarted {
		err = s.confirmHistory(ctx)
	}
	if err != nil {
		return err
	}

	s.server = server
	s.checked = now
	s.idle = 0
	return nil
}

// excuse keeps the time since began from counting as a silence of NATS. Work that is slow every time would otherwise cause a new
// scan every time, and never finish.
func (s *scanner) excuse(began time.Time) { s.idle += time.Since(began) }

// mayHaveRestarted reports whether the servers of the bucket may have restarted since the last check.
func (s *scanner) mayHaveRestarted(ctx context.Context, server string) (bool, error) {
	switch {
	case s.revision == 0 && s.polledEnd == 0:
		return false, nil
	case read.IsSingleServer(s.nc):
		return server != s.server, nil // A server gets a new ID with each start.
	case server == s.server && time.Since(s.checked) < minRebootTime:
		return false, nil
	}

	info, err := s.readInfo(ctx)
	if err != nil {
		return false, err
	}
	if info.Config.Replicas <= 1 || info.Cluster == nil || info.Cluster.LeaderSince == nil {
		// Only a silence hints at the restart of a remote server.
		return server != s.server || time.Since(s.checked)-s.idle >= minRebootTime, nil
	}

	isNewLeader := info.TimeStamp.Sub(*info.Cluster.LeaderSince) <= time.Since(s.checked)
	return isNewLeader, nil
}

// confirmHistory returns errRescan unless the last message that was read is still there, which proves that all earlier ones
// have survived too.
func (s *scanner) confirmHistory(ctx context.Context) error {
	// A page in the middle of the stream has skipped the keys that had moved, and those moves may be lost. That is
	// not worth a new scan on a mere suspicion, which a slow link raises with every page.
	mayHaveSkipped := !s.isCaughtUp && read.IsSingleServer(s.nc)
	reliesOnLater := s.polledEnd > s.last.Seq || (s.isCaughtUp && s.revision > s.last.Seq)
	if mayHaveSkipped || reliesOnLater || s.last.Seq == 0 {
		return errRescan
	}

	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	m, err := s.readKey(ctx, latestKey{subject: s.last.Subject})
	if err != nil {
		return err
	}

	if !isSameMessage(m, s.last) {
		return errRescan
	}
	return nil
}

// isAheadOf reports whether the stream has lost messages that the scanner has read. A leader can also just lag behind the replica
// that has served the last page.
func (s *scanner) isAheadOf(info *bucketInfo) bool {
	isLeaderLagging := info.Config.Replicas > 1 && !info.State.LastTime.After(s.last.Time)
	return info.State.LastSeq < s.revision && !isLeaderLagging
}
