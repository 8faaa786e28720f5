//go:build !linux && !darwin

package instance

import "math"

// freeSpace assumes a large disk on systems without statfs. The result matters only for small disks.
func freeSpace(string) int64 { return math.MaxInt64 }
