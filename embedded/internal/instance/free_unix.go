//go:build linux || darwin

package instance

import (
	"math"
	"syscall"
)

// freeSpace returns the free space on the file system of dir, in bytes.
func freeSpace(dir string) int64 {
	var stat syscall.Statfs_t
	if err := syscall.Statfs(dir, &stat); err != nil {
		return math.MaxInt64
	}
	return int64(stat.Bavail) * int64(stat.Bsize) //nolint:unconvert // the types differ between systems
}
