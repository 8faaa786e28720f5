package integrity

import (
	"fmt"

	"github.com/catga/catga-go/internal/risk"
)

// A store that is gone, although its directory has been in use, is damage to all streams at once. A volume that is not
// mounted, or a cleanup that went too far, must not look like a first start.

func (s *Store) describeLostStore() Status {
	status := Status{IsDamaged: true, MayImprove: !s.refill.isSafe && !s.refill.isFinal, IsAccepted: s.acceptLoss == s.lostCode}
	if s.refill.isSafe {
		return status
	}
	problem := fmt.Sprintf("the store %s is gone, although server %q has used its directory", s.dir.Store(), s.dir.Marker.Server)
	if s.refill.obstacle != "" {
		problem += ", and " + s.refill.obstacle
	}
	status.Obstacles = fmt.Sprintf("%s. Mount or move it back, set RestoreFrom to a backup, "+
		"or set AcceptLoss (CATGA_ACCEPT_LOSS=%s) to start once without data", problem, s.lostCode)
	if !status.IsAccepted {
		status.Refusal = status.Obstacles
	}
	return status
}

func (s *Store) replaceLostStore() error {
	if err := s.dir.ReplaceLostStore(); err != nil {
		return err
	}
	message := "the store is gone: starting without data"
	if s.refill.isSafe {
		message = "the store is gone: copying the data from the other servers; check this disk"
	}
	s.spec.Loud.Warn(message, "store", s.dir.Store(), risk.Attr())
	s.lostCode = ""
	return nil
}
