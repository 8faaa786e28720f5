package failover

import (
	"fmt"
	"time"
	_ "unsafe" // go:linkname requires this import.
)

// These are the variables in raft.go of nats-server. If a version renames one, the program still links, but the
// variable here is zero, which SetElectionTimeout detects.

//go:linkname minElectionTimeout github.com/nats-io/nats-server/v2/server.minElectionTimeout
var minElectionTimeout time.Duration

//go:linkname maxElectionTimeout github.com/nats-io/nats-server/v2/server.maxElectionTimeout
var maxElectionTimeout time.Duration

//go:linkname heartbeatInterval github.com/nats-io/nats-server/v2/server.hbInterval
var heartbeatInterval time.Duration

// expected holds the values that those variables must have: the defaults, or what this package last wrote. It is used
// only inside process.Configure.
var expected = defaultTimers()

// timers are the Raft timers of nats-server.
type timers struct{ minElection, maxElection, heartbeat time.Duration }

func defaultTimers() timers {
	return timers{minElection: 4 * time.Second, maxElection: 9 * time.Second, heartbeat: time.Second}
}

func (t timers) String() string {
	return fmt.Sprintf("an election timeout of %v to %v and a heartbeat interval of %v",
		t.minElection, t.maxElection, t.heartbeat)
}

func readTimers() timers { return timers{minElectionTimeout, maxElectionTimeout, heartbeatInterval} }

func writeTimers(t timers) {
	minElectionTimeout, maxElectionTimeout, heartbeatInterval = t.minElection, t.maxElection, t.heartbeat
}
