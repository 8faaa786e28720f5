package main

import (
	"bufio"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) {
	natstest.AsProgram(main)
	natstest.Main(m)
}

// terminal is a running copy of the program.
type terminal struct {
	t     *testing.T
	name  string
	cmd   *exec.Cmd
	input io.Writer
	lines chan string
}

func start(t *testing.T, name, env string) *terminal {
	t.Helper()
	cmd := natstest.Command(t.Context())
	cmd.Env = append(cmd.Env, "NODE="+name, env)
	cmd.Stderr = t.Output()
	input, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	output, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	term := &terminal{t: t, name: name, cmd: cmd, input: input, lines: make(chan string, 100)}
	go func() {
		defer close(term.lines)
		for lines := bufio.NewScanner(output); lines.Scan(); {
			term.lines <- lines.Text()
		}
		_ = cmd.Wait() // Every process is killed.
	}()
	t.Cleanup(func() {
		for line := range term.lines {
			t.Log(name, "also printed:", line)
		}
	})
	return term
}

func (term *terminal) typeLine(line string) {
	term.t.Helper()
	if _, err := fmt.Fprintln(term.input, line); err != nil {
		term.t.Fatal(err)
	}
}

// expect skips lines until one contains the text.
func (term *terminal) expect(text string) {
	term.t.Helper()
	timeout := time.NewTimer(time.Minute)
	defer timeout.Stop()
	for {
		select {
		case line, ok := <-term.lines:
			if !ok {
				term.t.Fatalf("%s exited before it printed %q", term.name, text)
			}
			if strings.Contains(line, text) {
				return
			}
		case <-timeout.C:
			term.t.Fatalf("%s does not print %q", term.name, text)
		}
	}
}

// TestGettingStarted follows the steps in examples/README.md.
func TestGettingStarted(t *testing.T) {
	natstest.Scenario(t)
	addr := natstest.Addrs(t, 1)[0]
	a := start(t, "a", "LISTEN="+addr)
	a.expect("a is a member")
	b := start(t, "b", "NATS_URL=nats://"+addr)
	a.expect("b is a member")
	c := start(t, "c", "NATS_URL=nats://"+addr)
	a.expect("c is a member")

	a.typeLine("b hello")
	b.expect("a says: hello")
	a.typeLine("all good morning")
	for _, term := range []*terminal{a, b, c} {
		term.expect("a says: good morning")
	}
	a.typeLine("d anyone?")
	a.expect("not delivered")

	if err := c.cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	a.expect("c is gone: crashed")
	a.typeLine("c welcome back")
	start(t, "c", "NATS_URL=nats://"+addr).expect("a says: welcome back")
}
