package cluster

import (
	"testing"
	"time"
)

func TestOnlyAServerWithoutAQuorumIsCutOff(t *testing.T) {
	now := time.Now()
	staleFor := func(d time.Duration) Status { return Status{Stale: true, StaleSince: now.Add(-d)} }

	for name, c := range map[string]struct {
		status        Status
		isVoter, want bool
	}{
		"a healthy server":          {Status{}, true, false},
		"a server in an election":   {staleFor(9 * time.Second), true, false},
		"a server without a quorum": {staleFor(15 * time.Second), true, true},
		"a client without a quorum": {staleFor(time.Hour), false, false},
	} {
		if got := isCutOff(c.status, c.isVoter, now); got != c.want {
			t.Errorf("isCutOff(%s) = %v, want %v", name, got, c.want)
		}
	}
}
