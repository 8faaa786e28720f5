//go:build long

package released_test

import (
	"encoding/json"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"
)

// spec and event are those of the program.
type (
	spec struct {
		ID, URL, Dir, Addr, Route string
		Token, OldToken           string
		Peers                     []string
		Hold                      bool
		API                       api
	}
	event struct {
		What, Kind, Text string
		At               time.Time
	}
)

// process is a node of one of the versions.
type process struct {
	id     string
	api    api
	cmd    *exec.Cmd
	stdin  io.WriteCloser
	events chan event // closed at its end
	done   chan struct{}
	log    []event
}

// start starts a process and does not wait.
func start(t *testing.T, bin string, s spec) *process {
	t.Helper()
	argument, err := json.Marshal(s)
	if err != nil {
		t.Fatal(err)
	}
	p := &process{id: s.ID, api: s.API, cmd: exec.Command(bin, string(argument)), events: make(chan event, 10_000), done: make(chan struct{})}
	p.cmd.Stderr = t.Output()
	if p.stdin, err = p.cmd.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	out, err := p.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := p.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		defer close(p.done)
		for dec := json.NewDecoder(out); ; {
			var e event
			if dec.Decode(&e) != nil {
				break
			}
			p.events <- e
		}
		close(p.events)
		_ = p.cmd.Wait()
	}()
	t.Cleanup(p.kill)
	return p
}

func (p *process) kill() {
	_ = p.cmd.Process.Kill()
	<-p.done
}

// dumpStacks makes a process that hangs print its goroutines and exit.
func (p *process) dumpStacks() {
	if p.cmd.Process.Signal(syscall.SIGQUIT) != nil {
		return
	}
	select {
	case <-p.done:
	case <-time.After(10 * time.Second): // A stopped process does not handle signals.
	}
}

// leave shuts the process down gracefully, and adds its last events to its log.
func (p *process) leave(t *testing.T) {
	t.Helper()
	if err := p.stdin.Close(); err != nil {
		t.Fatal(err)
	}
	select {
	case <-p.done:
	case <-bounded(t).Done():
		p.dumpStacks()
		t.Fatalf("%s has not left within %v", p.id, limit)
	}
	for e := range p.events {
		p.log = append(p.log, e)
	}
	if !p.cmd.ProcessState.Success() {
		t.Fatalf("%s: %v", p.id, p.cmd.ProcessState)
	}
}

// do tells the process to do something. Await its "did".
func (p *process) do(t *testing.T, what ...string) {
	t.Helper()
	if _, err := fmt.Fprintln(p.stdin, strings.Join(what, " ")); err != nil {
		t.Fatal(err)
	}
}

// run tells the process to do something, and waits until it has.
func (p *process) run(t *testing.T, what ...string) {
	t.Helper()
	p.do(t, what...)
	p.await(t, "did")
}

// await waits for an event of that kind and returns its text.
func (p *process) await(t *testing.T, what string) string {
	t.Helper()
	for timeout := bounded(t).Done(); ; {
		select {
		case e, ok := <-p.events:
			p.log = append(p.log, e)
			switch {
			case !ok, e.What == "failed":
				t.Fatalf("%s: waiting for %q: %+v", p.id, what, e)
			case e.What == what:
				return e.Text
			}
		case <-timeout:
			p.dumpStacks()
			t.Fatalf("%s: not within %v: %s", p.id, limit, what)
		}
	}
}

// take adds what the process has said meanwhile to its log.
func (p *process) take(t *testing.T) {
	t.Helper()
	for {
		select {
		case e, ok := <-p.events:
			if !ok || e.What == "failed" {
				t.Fatalf("%s: %+v", p.id, e)
			}
			p.log = append(p.log, e)
		default:
			return
		}
	}
}
