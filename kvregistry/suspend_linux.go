package kvregistry

import (
	"syscall"
	"time"
	"unsafe"
)

// The clocks of clock_gettime(2). They differ only in that the second one runs during a suspension.
const (
	clockMonotonic = 1
	clockBoottime  = 7
)

// readSuspended returns a value that grows by the length of each suspension.
func readSuspended(wallLead time.Duration) time.Duration {
	var samples [3]time.Duration
	for i := range samples {
		awake, hasAwake := readClock(clockMonotonic)
		total, hasTotal := readClock(clockBoottime)
		if !hasAwake || !hasTotal {
			return wallLead
		}
		samples[i] = total - awake
	}
	return min(samples[0], samples[1], samples[2]) // Preemption between the two calls inflates a sample.
}

func readClock(id uintptr) (_ time.Duration, ok bool) {
	var t syscall.Timespec
	_, _, errno := syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, id, uintptr(unsafe.Pointer(&t)), 0)
	return time.Duration(t.Nano()), errno == 0
}
