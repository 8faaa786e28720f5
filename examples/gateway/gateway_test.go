package main

import (
	"bufio"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) {
	natstest.AsProgram(main)
	natstest.Main(m)
}

type terminal struct {
	t     *testing.T
	conn  net.Conn
	lines *bufio.Scanner
}

func logIn(t *testing.T, addr, user string) terminal {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })

	term := terminal{t, conn, bufio.NewScanner(conn)}
	term.say(user + " lobby")
	term.await("* " + user + " is here")
	return term
}

func (term terminal) say(line string) { fmt.Fprintln(term.conn, line) }

func (term terminal) await(want string) (skipped []string) {
	term.t.Helper()
	_ = term.conn.SetReadDeadline(time.Now().Add(time.Minute))

	for term.lines.Scan() {
		if term.lines.Text() == want {
			return skipped
		}
		skipped = append(skipped, term.lines.Text())
	}
	term.t.Fatalf("got %q and the error %v, want %q", skipped, term.lines.Err(), want)
	return nil
}

func TestUsersOutliveTheirGateway(t *testing.T) {
	natstest.Scenario(t)
	addrs := natstest.Addrs(t, 4)
	start := func(env ...string) *natstest.Child {
		cmd := natstest.Command(t.Context())
		cmd.Env = append(cmd.Environ(), env...)
		process := natstest.Spawn(t, cmd)
		process.Await("listening on")
		return process
	}
	start("CHAT_ADDR="+addrs[0], "LISTEN="+addrs[3])
	doomed := start("CHAT_ADDR="+addrs[1], "NATS_URL="+addrs[3])
	start("CHAT_ADDR="+addrs[2], "NATS_URL="+addrs[3])

	ann := logIn(t, addrs[0], "ann")
	bob := logIn(t, addrs[1], "bob")
	logIn(t, addrs[1], "eve")
	ann.await("* eve is here")

	ann.say("hello")
	bob.await("ann: hello")
	ann.say("@bob psst")
	bob.await("ann whispers: psst")
	ann.say("@dan psst")
	ann.await("* dan is offline")

	doomed.Kill()
	bob = logIn(t, addrs[0], "bob")
	ann.say("@bob welcome back")
	bob.await("ann whispers: welcome back")
	ann.await("* eve has left")

	newer := logIn(t, addrs[2], "bob")
	bob.await("* you have connected elsewhere")
	ann.say("@bob moved again?")
	newer.await("ann whispers: moved again?")
}
