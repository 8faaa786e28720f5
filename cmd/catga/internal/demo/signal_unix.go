//go:build unix

package demo

import (
	"os"
	"syscall"
)

// setRunning suspends or resumes a process.
func setRunning(p *os.Process, run bool) error {
	if run {
		return p.Signal(syscall.SIGCONT)
	}
	return p.Signal(syscall.SIGSTOP)
}
