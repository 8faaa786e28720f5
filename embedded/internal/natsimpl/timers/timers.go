// Package timers sets the Raft timers of nats-server, for which it has no option.
package timers

import (
	"cmp"
	"errors"
	"fmt"
	"runtime/pprof"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	_ "unsafe" // go:linkname requires this import.

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/embedded/internal/natsimpl"
	"github.com/catga/catga-go/internal/wire"
)

// ErrStarted means that it is too late to change the timers.
var ErrStarted = errors.New("this process has already started a NATS server")

// These are the variables in raft.go of nats-server. If a version renames one, the program still links, but the
// variable here is zero, which replaceTimers detects.

//go:linkname minElectionTimeout github.com/nats-io/nats-server/v2/server.minElectionTimeout
var minElectionTimeout time.Duration

//go:linkname maxElectionTimeout github.com/nats-io/nats-server/v2/server.maxElectionTimeout
var maxElectionTimeout time.Duration

//go:linkname heartbeatInterval github.com/nats-io/nats-server/v2/server.hbInterval
var heartbeatInterval time.Duration

// expected holds the values that those variables must have: the defaults, or what this package last wrote. It is used
// only inside natsimpl.Configure.
var expected = defaultTimers()

// isPinned says that the program has called SetElectionTimeout.
var isPinned atomic.Bool

// timers are the Raft timers of nats-server.
type timers struct{ minElection, maxElection, heartbeat time.Duration }

func defaultTimers() timers {
	return timers{minElection: wire.StockElectionTimeout, maxElection: 9 * time.Second, heartbeat: time.Second}
}

func (t timers) String() string {
	return fmt.Sprintf("an election timeout of %v to %v and a heartbeat interval of %v",
		t.minElection, t.maxElection, t.heartbeat)
}

func readTimers() timers { return timers{minElectionTimeout, maxElectionTimeout, heartbeatInterval} }

func writeTimers(t timers) {
	minElectionTimeout, maxElectionTimeout, heartbeatInterval = t.minElection, t.maxElection, t.heartbeat
}

// deriveTimers lets followers hear from an idle leader, which can skip every other heartbeat, at least twice per timeout.
func deriveTimers(timeout time.Duration) timers {
	return timers{minElection: timeout, maxElection: 2 * timeout, heartbeat: timeout / 4}
}

// CheckRange returns an error, which is the advice for the user, if readers do not allow for a timeout.
func CheckRange(timeout time.Duration) error {
	if timeout < wire.ShortestElectionTimeout || timeout > wire.StockElectionTimeout {
		return fmt.Errorf("use %v to %v", wire.ShortestElectionTimeout, wire.StockElectionTimeout)
	}
	return nil
}

// Current returns the election timeout of the servers in this process.
func Current() time.Duration { return cmp.Or(natsimpl.ElectionTimeout(), wire.StockElectionTimeout) }

// Pinned returns the timeout of the last successful call of SetElectionTimeout, or 0.
func Pinned() time.Duration {
	if !isPinned.Load() {
		return 0
	}
	return Current()
}

// SetElectionTimeout derives all timers from a timeout, and keeps Apply from changing them. Its error is [ErrStarted], or wraps
// errors.ErrUnsupported.
func SetElectionTimeout(timeout time.Duration) error {
	return natsimpl.Configure(func(started bool) error {
		err := replaceTimers(deriveTimers(timeout), started || isRunning(serverFrame))
		if err == nil {
			isPinned.Store(true)
		}
		return err
	})
}

// Apply sets the timeout for a server that is about to start, unless it is pinned. It has the errors of SetElectionTimeout,
// but can return to the stock timers even after a start, as Reapply does.
func Apply(timeout time.Duration) error {
	if timeout == wire.StockElectionTimeout {
		return Reapply(timeout)
	}

	return natsimpl.Configure(func(started bool) error {
		if isPinned.Load() || timeout == Current() {
			return nil
		}
		return replaceTimers(deriveTimers(timeout), started || isRunning(serverFrame))
	})
}

// Reapply is like Apply for a server that has stopped in order to change its timeout. It succeeds once no server in the
// process uses Raft any more.
func Reapply(timeout time.Duration) error {
	want := deriveTimers(timeout)
	if timeout == wire.StockElectionTimeout {
		want = defaultTimers()
	}

	return natsimpl.Configure(func(bool) error {
		if isPinned.Load() || timeout == Current() {
			return nil
		}
		return replaceTimers(want, isRunning(raftFrame, startFrame, launchFrame))
	})
}

// replaceTimers must be called inside natsimpl.Configure.
func replaceTimers(want timers, isInUse bool) error {
	switch have := readTimers(); {
	case natsimpl.LinkedSupport() == natsimpl.Unknown: // The values of the timers cannot reveal a new use of them.
		return fmt.Errorf("%w: %s", errors.ErrUnsupported, natsimpl.DescribeMismatch())
	case have != expected:
		return fmt.Errorf("%w: nats-server %s has %v instead of %v", errors.ErrUnsupported, server.VERSION, have, expected)
	case have == want:
		return nil
	case isInUse:
		return ErrStarted
	}
	writeTimers(want)
	natsimpl.RecordElectionTimeout(want.minElection)
	expected = want
	return nil
}

// nats-server keeps no list of its servers, and a program may start some without package embedded, but each has goroutines.
// Only Raft groups read the timers.
const (
	serverFrame = "nats-server/v2/server.(*Server)."
	startFrame  = serverFrame + "Start+"
	raftFrame   = "nats-server/v2/server.(*raft)."
	launchFrame = "embedded/internal/instance.Launch+"
)

// isRunning reports whether the stack of some goroutine has one of the frames.
func isRunning(frames ...string) bool {
	var stacks strings.Builder
	_ = pprof.Lookup("goroutine").WriteTo(&stacks, 1) // Writing to memory cannot fail.
	return slices.ContainsFunc(frames, func(frame string) bool { return strings.Contains(stacks.String(), frame) })
}
