package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/core"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/presence"
)

// joinGateway starts a member with one entry in "users". Its lease outlasts the test, so it is never declared dead.
func joinGateway(t *testing.T, url, id, user string) (users *presence.Directory[string], remove func()) {
	t.Helper()
	n, err := cluster.New(natstest.Dial(t, url), cluster.Config{Cluster: "shop", Node: id, Lease: 2 * time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })

	users = presence.New[string](n, "users")
	remove, err = users.Add(user, "phone")
	if err := errors.Join(err, n.Join(t.Context())); err != nil {
		t.Fatal(err)
	}
	return users, remove
}

func TestPresenceNamesAHungMember(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.want(t, 0, "No member has a presence directory", "presence")
	s.want(t, 0, `^\[\]`, "presence", "--json")

	proxy := natstest.NewProxy(t, s.url)
	joinGateway(t, s.url, "healthy", "ann")
	joinGateway(t, proxy.URL(), "hung", "bob")
	s.want(t, 0, `users +2 +2\n`, "presence", "--timeout", "20s")
	s.want(t, 0, `(?s)"name": "users",\s+"count": 2,.*"node": "hung",\s+"count": 1`, "presence", "--json", "--timeout", "20s")

	proxy.Hold()
	defer proxy.Release()
	s.want(t, 0, `(?s)ann +healthy.*entries of hung may be missing`, "presence", "users")
	s.want(t, 0, `(?s)users +2 +1\+.*omits the entries of hung`, "presence", "--timeout", "5s")
}

// idleDirectory is advertised, but leaves its subject to the test.
type idleDirectory struct{ core.Directory }

func (idleDirectory) Open(context.Context, bool) error { return nil }
func (idleDirectory) Start(context.Context)            {}
func (idleDirectory) Close()                           {}
func (idleDirectory) SetMembers([]core.Owner)          {}

// A script must not take a part of a healthy member's entries for all of them.
func TestPresenceFailsIfEntriesAreStillArriving(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	joinGateway(t, s.url, "healthy", "ann")

	n, err := cluster.New(natstest.Dial(t, s.url), cluster.Config{Cluster: "shop", Node: "slow"})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()

	_, err = n.Conn().Subscribe("catga.shop.presence.node.slow.users", func(m *nats.Msg) {
		var q struct{ After, Until uint64 }
		page := ""
		if json.Unmarshal(m.Data, &q) == nil && q.Until > 0 {
			page = fmt.Sprintf(`,"more":true,"entries":[{"id":%d,"key":"bob","value":1}]`, q.After+1)
		}

		time.Sleep(100 * time.Millisecond) // The snapshot progresses, but outlasts the command.
		_ = m.Respond(fmt.Appendf(nil, `{"incarnation":%d,"seq":1000000%s}`, n.Self().Incarnation, page))
	})
	if err := errors.Join(err, core.Of(n).Directories.Add("users", idleDirectory{}), n.Join(t.Context())); err != nil {
		t.Fatal(err)
	}

	s.want(t, exitFailed, `(?s)ann +healthy.*entries of slow have not arrived`, "presence", "users", "--timeout", "5s")
}

func TestPresenceWatchSurvivesAnOutage(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.want(t, exitFailed, "needs the name", "presence", "--watch")

	users, removeAnn := joinGateway(t, s.url, "gateway", "ann")
	proxy := natstest.NewProxy(t, s.url)
	text := startWatch(t, "--server", s.url)
	text.await(`joined +ann +gateway +"phone"$`, `synced$`)
	lines := startWatch(t, "--server", proxy.URL(), "--json")
	lines.await(`^\{"event":"joined","at":"[^"]+","key":"ann","value":"phone","node":"gateway","id":"gateway.1","unready":false\}$`)
	lines.await(`^\{"event":"synced","at":"[^"]+"\}$`)

	proxy.Refuse()
	proxy.Drop()
	lines.await("NATS is unavailable")
	removeAnn()
	_, errOther := users.Add("bob", "outside the prefix")
	_, errEscape := users.Add("a\x1b[2J", "tablet")
	if err := errors.Join(errOther, errEscape); err != nil {
		t.Fatal(err)
	}
	text.await(`left +ann`, `joined +a[^\x1b]+"tablet"$`)
	text.interrupt()

	proxy.Accept()
	lines.await("NATS is available again", `"left".*"ann"`, `"joined".*"tablet"`)

	proxy.Refuse()
	proxy.Drop()
	lines.await("NATS is unavailable")
	lines.interrupt()
}

// watchProcess is a running "catga presence users a --watch".
type watchProcess struct {
	t         *testing.T
	output    *bufio.Scanner
	interrupt func()
}

func startWatch(t *testing.T, flags ...string) watchProcess {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
	t.Cleanup(cancel)

	cmd := natstest.Command(ctx, append([]string{"presence", "users", "a", "--watch"}, flags...)...)
	output, err := cmd.StdoutPipe()
	cmd.Stderr = cmd.Stdout
	if err := errors.Join(err, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // The context of the test has killed it by then.

	return watchProcess{t, bufio.NewScanner(output), func() {
		if err := errors.Join(cmd.Process.Signal(os.Interrupt), cmd.Wait()); err != nil {
			t.Errorf("after Ctrl-C: got %v, want exit code 0", err)
		}
	}}
}

// await reads until each pattern has matched a line, in any order.
func (w watchProcess) await(patterns ...string) {
	w.t.Helper()
	seen := ""
	for _, pattern := range patterns {
		for !matches("(?m)"+pattern, seen) {
			if !w.output.Scan() {
				w.t.Fatalf("got the output %q, want %s", seen, pattern)
			}
			seen += w.output.Text() + "\n"
		}
	}

	if matches("outside the prefix", seen) {
		w.t.Errorf("got the output %q, want only keys with the prefix", seen)
	}
}
