//go:build !linux && !darwin

package kvregistry

import (
	"runtime"
	"time"
)

// readSuspended returns a value that grows by the length of each suspension that the monotonic clock omits.
func readSuspended(wallLead time.Duration) time.Duration {
	if runtime.GOOS == "windows" {
		return 0 // Go's monotonic clock is the interrupt time, which includes sleep.
	}
	return wallLead // A forward step of the wall clock counts too, which errs on the safe side.
}
