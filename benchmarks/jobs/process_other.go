//go:build !linux

package jobs

import (
	"os/exec"
	"time"
)

// endWithThis does nothing on this platform, so do not run the suite as root.
func endWithThis(*exec.Cmd) {}

// used returns 0, because resource usage is not measured on this platform.
func used([]int) (time.Duration, int64, error) { return 0, 0, nil }
