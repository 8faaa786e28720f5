package clustertest

import (
	"runtime"
	"testing"
	"testing/synctest"

	"github.com/nats-io/nats-server/v2/server/ats"
)

// FakeTime runs a test with a fake clock, on which waiting takes no real time. That covers time.Sleep, timeouts, and
// the lease of a node that hangs or is cut off. It is [synctest.Test] with the additional setup that
// NATS needs. The test must not call t.Parallel. The clock does not advance while a goroutine waits for a mutex or for
// something outside the test, such as a database server.
//
// Use [Cluster.Advance] for long periods. An hour of fake time takes seconds, because idle nodes keep sending
// heartbeats.
func FakeTime(t *testing.T, test func(*testing.T)) {
	t.Helper()
	ats.Register() // This starts the clock goroutine of nats-server outside the bubble.
	defer ats.Unregister()
	// nats.go pools timers across the whole process, but a timer must not cross the boundary of a bubble. Two garbage
	// collections empty a sync.Pool.
	empty := func() { runtime.GC(); runtime.GC() }
	empty()
	defer empty()
	synctest.Test(t, test)
}
