//go:build unix

package natstest

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

// Pause suspends a process of a test: its sockets stay open, and nothing answers.
func Pause(p *os.Process) error { return p.Signal(syscall.SIGSTOP) }

// Resume ends a Pause.
func Resume(p *os.Process) error { return p.Signal(syscall.SIGCONT) }

// Pause suspends the server with SIGSTOP. Its sockets stay open, but nothing answers. On Linux it
// returns when all threads have stopped.
func (s *Server) Pause() {
	s.signal(syscall.SIGSTOP)
	for end := time.Now().Add(time.Second); s.running() && time.Now().Before(end); {
		time.Sleep(time.Millisecond) // The signal takes effect asynchronously.
	}
}

// running reports whether a thread of the server still runs.
func (s *Server) running() bool {
	s.mu.Lock()
	cmd := s.cmd
	s.mu.Unlock()
	if cmd == nil {
		return false
	}
	stats, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", cmd.Process.Pid)) // the pattern is valid
	for _, stat := range stats {
		data, err := os.ReadFile(stat)
		// The state follows the name in parentheses.
		if i := bytes.LastIndexByte(data, ')'); err == nil && i >= 0 && !bytes.HasPrefix(data[i:], []byte(") T")) {
			return true
		}
	}
	return false
}

// Resume ends a Pause.
func (s *Server) Resume() { s.signal(syscall.SIGCONT) }

// LameDuck makes the server send its clients to other servers and then stop, like
// "nats-server --signal ldm".
func (s *Server) LameDuck() { s.signal(syscall.SIGUSR2) }

// Reload makes the server read its configuration.
func (s *Server) Reload() { s.signal(syscall.SIGHUP) }

func (s *Server) signal(sig os.Signal) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cmd != nil {
		_ = s.cmd.Process.Signal(sig)
	}
}

func interrupt(p *os.Process) error { return p.Signal(os.Interrupt) }
