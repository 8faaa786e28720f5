//go:build long

package released_test

import (
	"encoding/json"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
)

// spec and event are those of the programs.
type (
	spec struct {
		ID, URL, Dir, Addr, Route string
		Token, OldToken           string
		Peers                     []string
		Hold                      bool
		API                       api

		// Only testdata/loaded has these.
		MaxStore   int64
		Restricted bool
		Stores     []string
		Ledger     string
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
	child  *natstest.Child
	events chan event // closed at its end
	log    []event
}

// start starts a process and does not wait.
func start(t *testing.T, bin string, s spec) *process {
	t.Helper()
	argument, err := json.Marshal(s)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(bin, string(argument))
	cmd.Stderr = t.Output()

	p := &process{id: s.ID, api: s.API, events: make(chan event, 10_000)}
	p.child = natstest.SpawnJSON(t, cmd, func(e event) { p.events <- e })
	go func() {
		<-p.child.Done()
		close(p.events)
	}()
	return p
}

func (p *process) kill() { p.child.Kill() }

func (p *process) requireRunning(t *testing.T) {
	t.Helper()
	if p.child.Exited() {
		t.Fatalf("%s has exited: %v", p.id, p.child.Wait())
	}
}

// dumpStacks makes a process that hangs print its goroutines and exit.
func (p *process) dumpStacks() {
	p.child.Signal(syscall.SIGQUIT)
	select {
	case <-p.child.Done():
	case <-time.After(10 * time.Second): // A stopped process does not handle signals.
	}
}

// leave shuts the process down gracefully, and adds its last events to its log.
func (p *process) leave(t *testing.T) {
	t.Helper()
	p.requireRunning(t)
	p.child.CloseInput()
	select {
	case <-p.child.Done():
	case <-bounded(t).Done():
		p.dumpStacks()
		t.Fatalf("%s has not left within %v", p.id, limit)
	}
	for e := range p.events {
		p.log = append(p.log, e)
	}
	if err := p.child.Wait(); err != nil {
		t.Fatalf("%s: %v", p.id, err)
	}
}

// do tells the process to do something. Await its "did".
func (p *process) do(t *testing.T, what ...string) {
	t.Helper()
	p.requireRunning(t)
	p.child.Send(strings.Join(what, " "))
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
