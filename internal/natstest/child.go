package natstest

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// childTimeout bounds each wait for a child process. It only ends a test that hangs.
const childTimeout = 3 * time.Minute

// Child is a child process that exchanges lines of text with a test. It is killed when the test finishes.
type Child struct {
	t      testing.TB
	cmd    *exec.Cmd
	stdin  io.WriteCloser
	killed atomic.Bool
	done   chan struct{}
	err    error // the result of cmd.Wait, once done is closed

	mu      sync.Mutex
	unread  []string
	arrived chan struct{} // signals that unread has grown
}

// Spawn starts cmd, and queues the lines of its standard output for Next and Await. Its standard error goes to the
// test's, unless cmd.Stderr is set.
func Spawn(t testing.TB, cmd *exec.Cmd) *Child {
	t.Helper()
	return spawn(t, cmd, (*Child).queueLine)
}

// SpawnFunc is like Spawn, but passes the lines to onLine, sequentially.
func SpawnFunc(t testing.TB, cmd *exec.Cmd, onLine func(string)) *Child {
	t.Helper()
	return spawn(t, cmd, func(_ *Child, line string) { onLine(line) })
}

// SpawnJSON is like Spawn, but passes the values that the child writes with Report to onReport, sequentially. It queues
// only the lines that are not JSON.
func SpawnJSON[R any](t testing.TB, cmd *exec.Cmd, onReport func(R)) *Child {
	t.Helper()
	return spawn(t, cmd, func(c *Child, line string) {
		var report R
		if !json.Valid([]byte(line)) {
			c.queueLine(line)
		} else if err := json.Unmarshal([]byte(line), &report); err != nil {
			t.Errorf("natstest: process %d reported %s: %v", c.PID(), line, err)
		} else {
			onReport(report)
		}
	})
}

func spawn(t testing.TB, cmd *exec.Cmd, onLine func(*Child, string)) *Child {
	t.Helper()
	if cmd.Stderr == nil {
		cmd.Stderr = os.Stderr
	}
	EndWithTest(cmd)
	stdin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal("natstest:", err)
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal("natstest:", err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal("natstest:", err)
	}
	c := &Child{t: t, cmd: cmd, stdin: stdin, done: make(chan struct{}), arrived: make(chan struct{}, 1)}
	go func() {
		defer close(c.done)
		lines := bufio.NewScanner(stdout)
		lines.Buffer(nil, math.MaxInt)
		for lines.Scan() {
			onLine(c, lines.Text())
		}
		c.err = cmd.Wait()
	}()
	t.Cleanup(c.Kill)
	return c
}

func (c *Child) queueLine(line string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unread = append(c.unread, line)
	select {
	case c.arrived <- struct{}{}:
	default:
	}
}

// Next waits for the next line. It fails the test if the child exits first.
func (c *Child) Next() string {
	c.t.Helper()
	return c.Await("")
}

// NextWithin is like Next, but also fails the test if no line arrives within the limit.
func (c *Child) NextWithin(limit time.Duration) string {
	c.t.Helper()
	return c.awaitWithin("", limit)
}

// Await waits for a line that begins with prefix, and returns the rest of it. Other lines stay in the queue. Await fails
// the test if the child exits first. Only one goroutine may wait for lines at a time.
func (c *Child) Await(prefix string) string {
	c.t.Helper()
	return c.awaitWithin(prefix, childTimeout)
}

func (c *Child) awaitWithin(prefix string, limit time.Duration) string {
	c.t.Helper()
	timeout := time.After(limit)
	for {
		exited := c.Exited()
		if rest, ok := c.takeLine(prefix); ok {
			return rest
		}
		if exited {
			c.t.Fatalf("natstest: process %d exited (%v) before it printed %q; unread: %q", c.PID(), c.err, prefix, c.Unread())
		}
		select {
		case <-c.arrived:
		case <-c.done:
		case <-timeout:
			c.t.Fatalf("natstest: process %d did not print %q in %v; unread: %q", c.PID(), prefix, limit, c.Unread())
		}
	}
}

func (c *Child) takeLine(prefix string) (rest string, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, line := range c.unread {
		if rest, ok := strings.CutPrefix(line, prefix); ok {
			c.unread = slices.Delete(c.unread, i, i+1)
			return rest, true
		}
	}
	return "", false
}

// Unread returns a copy of the queued lines.
func (c *Child) Unread() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.unread)
}

// Send writes a line to the child's standard input.
func (c *Child) Send(line string) {
	_, _ = fmt.Fprintln(c.stdin, line) // If the child has exited, Await and Wait report why.
}

// CloseInput closes the child's standard input.
func (c *Child) CloseInput() {
	_ = c.stdin.Close() // It is already closed if the child has exited.
}

// Signal sends a signal unless the child has exited, and does not wait. Windows supports only os.Kill.
func (c *Child) Signal(sig os.Signal) {
	c.t.Helper()
	c.reportError("signal", c.cmd.Process.Signal(sig))
}

// Terminate sends SIGTERM, and does not wait. It fails the test on Windows.
func (c *Child) Terminate() {
	c.t.Helper()
	c.Signal(syscall.SIGTERM)
}

// Pause suspends the child: its sockets stay open, and nothing answers. It fails the test on Windows.
func (c *Child) Pause() {
	c.t.Helper()
	c.reportError("pause", Pause(c.cmd.Process))
}

// Resume continues a paused child.
func (c *Child) Resume() {
	c.t.Helper()
	c.reportError("resume", Resume(c.cmd.Process))
}

func (c *Child) reportError(verb string, err error) {
	c.t.Helper()
	if err != nil && !errors.Is(err, os.ErrProcessDone) {
		c.t.Errorf("natstest: %s process %d: %v", verb, c.PID(), err)
	}
}

// Kill sends SIGKILL unless the child has exited, and waits for Done.
func (c *Child) Kill() {
	if c.cmd.Process.Kill() == nil {
		c.killed.Store(true)
	}
	<-c.done
}

// Wait waits for Done. It returns the error of exec.Cmd.Wait, or nil after Kill has stopped the child.
func (c *Child) Wait() error {
	c.t.Helper()
	select {
	case <-c.done:
	case <-time.After(childTimeout):
		c.t.Fatalf("natstest: process %d did not exit in %v", c.PID(), childTimeout)
	}
	if c.killed.Load() {
		return nil
	}
	return c.err
}

// Done is closed when the child has exited and all its output has been handled.
func (c *Child) Done() <-chan struct{} { return c.done }

// Exited reports whether Done is closed.
func (c *Child) Exited() bool {
	select {
	case <-c.done:
		return true
	default:
		return false
	}
}

// PID returns the process ID of the child.
func (c *Child) PID() int { return c.cmd.Process.Pid }
