package main

import (
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) {
	natstest.AsProgram(main)
	natstest.Main(m)
}

func start(t *testing.T, name, env string) *natstest.Child {
	t.Helper()
	cmd := natstest.Command(t.Context())
	cmd.Env = append(cmd.Env, "NODE="+name, env)
	cmd.Stderr = t.Output()
	return natstest.Spawn(t, cmd)
}

// expect skips lines until one contains the text.
func expect(t *testing.T, process *natstest.Child, text string) {
	t.Helper()
	deadline := time.Now().Add(time.Minute)
	for {
		line := process.NextWithin(time.Until(deadline))
		if strings.Contains(line, text) {
			return
		}
		t.Logf("skipping %q while waiting for %q", line, text)
	}
}

// TestGettingStarted follows the steps in examples/README.md.
func TestGettingStarted(t *testing.T) {
	natstest.Scenario(t)
	addr := natstest.Addrs(t, 1)[0]
	a := start(t, "a", "LISTEN="+addr)
	expect(t, a, "a is a member")
	b := start(t, "b", "NATS_URL=nats://"+addr)
	expect(t, a, "b is a member")
	c := start(t, "c", "NATS_URL=nats://"+addr)
	expect(t, a, "c is a member")

	a.Send("b hello")
	expect(t, b, "a says: hello")
	a.Send("all good morning")
	for _, term := range []*natstest.Child{a, b, c} {
		expect(t, term, "a says: good morning")
	}
	a.Send("d anyone?")
	expect(t, a, "not delivered")

	if c.Exited() {
		t.Fatal("c has exited before it was killed")
	}
	c.Kill()
	expect(t, a, "c is gone: crashed")
	a.Send("c welcome back")
	expect(t, start(t, "c", "NATS_URL=nats://"+addr), "a says: welcome back")
}
