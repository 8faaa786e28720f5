package read

import (
	"time"

	"github.com/catga/catga-go/internal/natsio"
)

// A failover is over within a few election timeouts, and frequent polls find its new leader early. If no leader at all answers
// for longer, NATS has no quorum or is overloaded. The same polls from every node would then take the CPU time that the
// servers need for their elections, so they back off until any leader answers again.
//
// This file has no clock and does no I/O.

// The backoff belongs to the connection. A backoff per request would start over with each retry, and would outlast the
// outage. Lease renewals keep their schedule, so the first one that succeeds ends the backoff of all other requests.

const (
	// maxPollBackoff is the longest delay between two polls for a request.
	maxPollBackoff = 3 * time.Second
	// outageMemory is the longest gap between the polls of one outage. A connection that stops asking never sees its end.
	outageMemory = 2 * maxPollBackoff
)

// outage is a period in which a connection waits for leaders, and none answers. The zero value means that there is none.
type outage struct {
	began    time.Time
	lastSeen time.Time
}

// recordWait notes that a request is waiting for a leader.
func (o *outage) recordWait(now time.Time) {
	if now.Sub(o.lastSeen) > outageMemory {
		o.began = now
	}
	o.lastSeen = now
}

// recordQuorum notes that some leader was in contact with a majority at the given time.
func (o *outage) recordQuorum(at time.Time) {
	if !at.Before(o.began) {
		*o = outage{}
	}
}

// backoff returns the least delay between two polls. It doubles with each poll once a failover should be over.
func (o *outage) backoff(now time.Time, electionTimeout time.Duration) time.Duration {
	if now.Sub(o.lastSeen) > outageMemory {
		return 0
	}

	overdue := now.Sub(o.began) - natsio.FailoverElections*electionTimeout
	return natsio.DelayByAge(overdue, 1, 0, maxPollBackoff)
}
