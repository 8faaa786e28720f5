//go:build unix

package main

import (
	"os"
	"syscall"
)

// freeze pauses or resumes a process.
func freeze(p *os.Process, stop bool) error {
	if stop {
		return p.Signal(syscall.SIGSTOP)
	}
	return p.Signal(syscall.SIGCONT)
}
