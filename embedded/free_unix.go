//go:build linux || darwin

package embedded

import (
	"math"
	"syscall"
)

// freeSpace returns the free space on the file system of dir, in bytes.
func freeSpace(dir string) int64 {
	var disk syscall.Statfs_t
	if err := syscall.Statfs(dir, &disk); err != nil {
		return math.MaxInt64
	}
	return int64(disk.Bavail) * int64(disk.Bsize) //nolint:gosec,unconvert // the types differ between systems
}
