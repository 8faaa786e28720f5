package natsimpl

import (
	"sync"
	"sync/atomic"
	"time"
)

// The package variables of nats-server are shared by all servers in a process, which read them without a lock, so they may
// change only while no server can read them.
var (
	mu      sync.Mutex
	started bool

	electionTimeout atomic.Int64
)

// RecordElectionTimeout records the election timeout that a call of Configure has set.
func RecordElectionTimeout(timeout time.Duration) { electionTimeout.Store(int64(timeout)) }

// ElectionTimeout returns the recorded election timeout, or 0 if the servers use the default.
func ElectionTimeout() time.Duration { return time.Duration(electionTimeout.Load()) }

// MarkStarted records that a server is about to be created. It waits for a running call of Configure.
func MarkStarted() {
	mu.Lock()
	defer mu.Unlock()
	started = true
}

// Configure calls change, and tells it whether a server has ever been started. No server starts, and no other change
// runs, until it returns. A closed server still counts, because its timers can outlive it.
func Configure(change func(started bool) error) error {
	mu.Lock()
	defer mu.Unlock()
	return change(started)
}
