//go:build !linux

package bench

import "os/exec"

// dieWithParent does nothing on this platform. The child exits when its standard input is closed.
func dieWithParent(*exec.Cmd) {}
