// Package timers sets the Raft timers of nats-server, for which it has no option.
package timers

import (
	"bytes"
	"errors"
	"fmt"
	"runtime/pprof"
	"time"
	_ "unsafe" // go:linkname requires this import.

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/embedded/internal/natsimpl"
)

// DefaultElectionTimeout is the shortest time after which nats-server starts an election by default.
const DefaultElectionTimeout = 4 * time.Second

// ErrStarted means that it is too late to change the timers.
var ErrStarted = errors.New("this process has already started a NATS server")

// These are the variables in raft.go of nats-server. If a version renames one, the program still links, but the
// variable here is zero, which SetElectionTimeout detects.

//go:linkname minElectionTimeout github.com/nats-io/nats-server/v2/server.minElectionTimeout
var minElectionTimeout time.Duration

//go:linkname maxElectionTimeout github.com/nats-io/nats-server/v2/server.maxElectionTimeout
var maxElectionTimeout time.Duration

//go:linkname heartbeatInterval github.com/nats-io/nats-server/v2/server.hbInterval
var heartbeatInterval time.Duration

// expected holds the values that those variables must have: the defaults, or what this package last wrote. It is used
// only inside natsimpl.Configure.
var expected = defaultTimers()

// timers are the Raft timers of nats-server.
type timers struct{ minElection, maxElection, heartbeat time.Duration }

func defaultTimers() timers {
	return timers{minElection: DefaultElectionTimeout, maxElection: 9 * time.Second, heartbeat: time.Second}
}

func (t timers) String() string {
	return fmt.Sprintf("an election timeout of %v to %v and a heartbeat interval of %v",
		t.minElection, t.maxElection, t.heartbeat)
}

func readTimers() timers { return timers{minElectionTimeout, maxElectionTimeout, heartbeatInterval} }

func writeTimers(t timers) {
	minElectionTimeout, maxElectionTimeout, heartbeatInterval = t.minElection, t.maxElection, t.heartbeat
}

// SetElectionTimeout derives all timers from a timeout. Its error is [ErrStarted], or wraps errors.ErrUnsupported.
func SetElectionTimeout(timeout time.Duration) error {
	if natsimpl.LinkedSupport() == natsimpl.Unknown { // The values of the timers cannot reveal a new use of them.
		return fmt.Errorf("%w: %s", errors.ErrUnsupported, natsimpl.DescribeMismatch())
	}
	// An idle leader can skip every other heartbeat, so followers hear from it at least twice per timeout.
	want := timers{minElection: timeout, maxElection: 2 * timeout, heartbeat: timeout / 4}
	return natsimpl.Configure(func(started bool) error {
		switch have := readTimers(); {
		case have != expected:
			return fmt.Errorf("%w: nats-server %s has %v instead of %v", errors.ErrUnsupported, server.VERSION, have, expected)
		case have == want:
			return nil
		case started || isServerRunning():
			return ErrStarted
		}
		writeTimers(want)
		natsimpl.RecordElectionTimeout(timeout)
		expected = want
		return nil
	})
}

// isServerRunning finds the servers that a program has started without package embedded. nats-server keeps no list of
// them, but each has goroutines.
func isServerRunning() bool {
	var stacks bytes.Buffer
	_ = pprof.Lookup("goroutine").WriteTo(&stacks, 1) // Writing to a buffer cannot fail.
	return bytes.Contains(stacks.Bytes(), []byte("nats-server/v2/server.(*Server)."))
}
