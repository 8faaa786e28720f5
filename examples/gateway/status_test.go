package main

import (
	"bufio"
	"fmt"
	"net"
	"slices"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
)

func startGateway(c *clustertest.Cluster, id string) (g *gateway) {
	c.Node(id, func(node *cluster.Node) { g = newGateway(node) })
	return g
}

// logInByPipe connects without a buffer, so the watchers of the session fall behind while the test does not read.
// Fake time stops while two goroutines wait to write to one pipe, so read before that can happen.
func logInByPipe(t *testing.T, g *gateway, user string) terminal {
	t.Helper()
	conn, accepted := net.Pipe()
	go g.serve(t.Context(), accepted)

	term := terminal{t, conn, bufio.NewScanner(conn)}
	term.await("* type your name and a room, such as: ann lobby")
	term.say(user + " lobby")
	term.await("* " + user + " is here")
	return term
}

func TestStatusChangesAreNoDepartures(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		ann := logInByPipe(t, startGateway(c, "a"), "ann")
		bob := logInByPipe(t, startGateway(c, "b"), "bob")

		for i := range 20 {
			ann.say(fmt.Sprint("/status in meeting ", i+1))
			c.Settle()
		}

		got := slices.Concat(ann.await("* ann is in meeting 20"), bob.await("* ann is in meeting 20"))

		c.Settle()
		ann.say("/status back") // This line follows whatever the watchers have yet to report.
		got = slices.Concat(got, ann.await("* ann is back"), bob.await("* ann is back"))
		if slices.Contains(got, "* ann has left") {
			t.Errorf("got %q, want ann to stay in the room", got)
		}

		_ = ann.conn.Close()
		bob.await("* ann has left")
	})
}

func TestSessionYieldsOnlyToAnotherSession(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		g := startGateway(c, "a")
		ann := logInByPipe(t, g, "ann")
		own := g.users.Lookup("ann")[0].Value

		removeOld := func() {}
		for i := range 20 {
			remove, err := g.users.Add("ann", own)
			if err != nil {
				t.Fatal(err)
			}
			c.Settle() // The watcher sees both the new and the old entry.
			removeOld()
			removeOld = remove

			ann.say(fmt.Sprint("@ann ", i))
			ann.await(fmt.Sprint("ann whispers: ", i))
		}

		newer := logInByPipe(t, startGateway(c, "b"), "ann")
		ann.say("/status still typing") // A late change on the old connection must not displace the new one.
		ann.await("* you have connected elsewhere")
		c.Settle()
		newer.say("@ann hello")
		newer.await("ann whispers: hello")
	})
}
