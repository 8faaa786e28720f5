//go:build long

package released_test

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/catga/catga-go/internal/natstest"
)

// directions runs f with the programs for an update from the previous release to the working tree, and for the rollback.
// api is what both programs have.
func directions(t *testing.T, f func(t *testing.T, from, to string, api api)) {
	t.Helper()
	natstest.Scenario(t)
	t.Parallel()
	t.Run("update", func(t *testing.T) {
		t.Parallel()
		f(t, must(t, previous.program), must(t, current.program), previous.api)
	})
	t.Run("rollback", func(t *testing.T) {
		t.Parallel()
		f(t, must(t, current.program), must(t, previous.program), previous.api)
	})
}

// startServer starts a NATS server and returns the URL for the nodes. They have only the permissions that a program
// prints, because operators do not change those in step with the nodes.
func startServer(t *testing.T, program string) (url string) {
	t.Helper()
	permissions, err := exec.CommandContext(bounded(t), program, "permissions").Output()
	if err != nil {
		t.Fatal(err)
	}
	config := fmt.Sprintf("authorization { users: [{user: node, password: pw, %s}] }", permissions)
	return strings.Replace(natstest.Start(t, natstest.ConfigText(config)).URL(), "://", "://node:pw@", 1)
}

// TestVersionsTalk lets a node of one version use all verbs with one of the other version.
func TestVersionsTalk(t *testing.T) {
	directions(t, func(t *testing.T, from, to string, api api) {
		url := startServer(t, from)
		a := start(t, from, spec{ID: "a", URL: url, API: api})
		a.await(t, "joined")
		prepareRollback(t, url)
		b := start(t, to, spec{ID: "b", URL: url, API: api})
		b.await(t, "joined")
		a.do(t, "share", "b")
		b.do(t, "share", "a")
		a.await(t, "did")
		b.await(t, "did")
		a.do(t, "verbs", "b")
		a.await(t, "did")
		b.do(t, "repeat")
		b.await(t, "did")
		b.do(t, "pause")
		b.await(t, "did")
		a.do(t, "alone")
		a.await(t, "did")
		want := []task{{"", "job", "once"}}
		for _, text := range []string{"to", "at most once", "after", "chosen", "batch 1", "batch 2"} {
			want = append(want, task{"b", "job", text})
		}
		for _, text := range []string{"others", "others at most once", "nodes", "all"} {
			want = append(want, task{"b", "news", text})
		}
		for i := range messages {
			want = append(want, task{"", "line", fmt.Sprint(i)})
		}
		handled(t, want, a, b)
	})
}

// TestRollingUpdate kills nodes of one version in the middle of their work. Another one takes over, and they come back
// with the other version.
func TestRollingUpdate(t *testing.T) {
	directions(t, func(t *testing.T, from, to string, api api) {
		url := startServer(t, from)
		join := func(bin, id string, hold bool) *process {
			p := start(t, bin, spec{ID: id, URL: url, Hold: hold, API: api})
			p.await(t, "joined")
			return p
		}
		a, b := join(from, "a", true), join(from, "b", true)
		fence := store(t, a, b)
		before := []*process{a, b}
		awaitTasks(t, before)
		prepareRollback(t, url)
		c := join(to, "c", false)
		b.kill()
		b = join(to, "b", false)
		a.kill()
		open(t, c, fence) // it takes the lock of a
		a = join(to, "a", false)
		handled(t, stored(api, "a", "b"), a, b, c)
		awaitTasks(t, []*process{a, b, c})
		checkTaskFences(t, mergeLogs(append(before, a, b, c)...))
	})
}
