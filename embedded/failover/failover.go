// Package failover sets the election timeout of all NATS servers in a process, and reports whether that has worked. Most
// programs need only embedded.Cluster.ElectionTimeout, or its default.
//
// When a server crashes, writes to the streams that it led stall for one to two times the timeout. With
// [RecommendedElectionTimeout], they stall for about a second:
//
//	if err := failover.SetElectionTimeout(failover.RecommendedElectionTimeout); err != nil {
//		log.Print(err) // With errors.ErrUnsupported, the servers work, and fail over more slowly.
//	}
//	srv, err := embedded.Start(ctx, cfg)
//
// # Trade-off
//
// A server that pauses for longer than the timeout, because of a slow disk sync or a starved CPU, loses the streams
// that it leads. Such a spurious election loses no acknowledged message, but it briefly stalls writes and can cause
// redeliveries. Idle servers also use more CPU, because they send more heartbeats.
//
// nats-server counts a peer as live for three heartbeat intervals, which is three quarters of the timeout. A longer
// pause makes /healthz fail until the next heartbeat, so a probe must tolerate a single failure.
//
// # Compatibility
//
// nats-server has no option for the timeout, so this package sets three of its unexported variables through
// the directive go:linkname, which its maintainers do not support. It needs no build flags. It refuses a minor
// version of nats-server other than 2.15, which might use the variables for other purposes.
package failover

import (
	"errors"
	"fmt"
	"time"

	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/embedded/internal/natsimpl/timers"
)

// RecommendedElectionTimeout usually limits the stall after a crash to a second. It suits servers that are at most
// 50 ms apart, and that have spare CPU. Use a second or more if they often pause for half a second.
//
// Each node with handlers adds two Raft groups, whose elections can keep busy servers overloaded after a stall. On such
// servers, even a second suits only about 20 nodes, so keep the default there: see docs/embedded.md#fast-failover.
const RecommendedElectionTimeout = 500 * time.Millisecond

// SetElectionTimeout makes the NATS servers in this process start an election after they have not heard from a leader
// for a random time between timeout and twice that. Leaders send a heartbeat every quarter of timeout, which must be
// between 500 ms and 4 s. Use the same value on all servers of a cluster. It overrides embedded.Cluster.ElectionTimeout.
//
// Call it before the process starts its first server, for example at the top of main or TestMain. Repeating a
// successful call with the same timeout does nothing. It is safe to call concurrently with [embedded.Start].
//
// The error wraps [embedded.ErrConfig] if timeout is out of range or the call comes too late. It wraps
// [errors.ErrUnsupported] if this package was not tested with the linked minor version of nats-server, or if that does
// not have the expected variables and defaults.
// After an error nothing has changed, so a program may log it and continue with the slower failover.
func SetElectionTimeout(timeout time.Duration) error {
	if err := timers.CheckRange(timeout); err != nil {
		return fmt.Errorf("failover: %w: the election timeout is %v: %w, such as %v", embedded.ErrConfig,
			timeout, err, RecommendedElectionTimeout)
	}
	err := timers.SetElectionTimeout(timeout)
	switch {
	case errors.Is(err, timers.ErrStarted):
		return fmt.Errorf("failover: %w: %w: set the election timeout before the first one", embedded.ErrConfig, err)
	case err != nil:
		return fmt.Errorf("failover: %w: update Catga, or use the version of nats-server that it requires", err)
	}
	return nil
}
