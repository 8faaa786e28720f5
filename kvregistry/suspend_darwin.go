package kvregistry

import (
	"encoding/binary"
	"syscall"
	"time"
)

// readSuspended returns a value that grows by the length of each suspension. A step of the wall clock moves the kernel's
// boot time by the same amount, and a suspension does not.
func readSuspended(wallLead time.Duration) time.Duration {
	raw, err := syscall.Sysctl("kern.boottime")
	if err != nil {
		return wallLead
	}
	var timeval [16]byte
	copy(timeval[:], raw) // Sysctl drops a trailing zero byte.
	seconds := time.Duration(binary.NativeEndian.Uint64(timeval[:])) * time.Second
	fraction := time.Duration(binary.NativeEndian.Uint32(timeval[8:])) * time.Microsecond
	return wallLead - seconds - fraction
}
