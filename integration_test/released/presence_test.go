//go:build long

package released_test

import (
	"errors"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/presence"
)

// TestVersionsSharePresence lets each version read the entries that the other one had before it joined, and follow the changes.
func TestVersionsSharePresence(t *testing.T) {
	directions(t, func(t *testing.T, from, to string, api api) {
		url := startServer(t, from)
		a := start(t, from, spec{ID: "a", URL: url, API: api})
		a.await(t, "joined")
		a.run(t, "log-in", "ann")

		b := start(t, to, spec{ID: "b", URL: url, API: api})
		b.await(t, "joined")
		b.run(t, "present", "ann=a")

		b.run(t, "log-in", "ann")
		b.run(t, "log-in", "bob")
		a.run(t, "present", "ann=a ann=b bob=b")

		b.run(t, "log-out", "ann")
		a.run(t, "present", "ann=a bob=b")

		a.leave(t)
		b.run(t, "present", "bob=b")
	})
}

// The older node has no directory, so the others must not wait for its entries.
func TestPresenceBesideThePreviousRelease(t *testing.T) {
	url := natstest.Start(t).URL()
	old := start(t, must(t, previous.program), spec{ID: "old", URL: url, API: eighthAPI})
	old.await(t, "joined")

	for i, id := range []string{"a", "b"} {
		n, err := cluster.New(natstest.Dial(t, url), cluster.Config{Cluster: "shop", Node: id})
		if err != nil {
			t.Fatal(err)
		}
		defer n.Close()

		users := presence.New[int](n, "users")
		_, err = users.Add("ann", i)
		if err := errors.Join(err, n.Join(bounded(t)), users.Wait(bounded(t))); err != nil {
			t.Fatal(err)
		}
		if got := users.Lookup("ann"); len(got) != i+1 || len(n.Members()) != i+2 {
			t.Errorf("%s has the entries %v and %d members, want %d and %d", id, got, len(n.Members()), i+1, i+2)
		}
	}
	old.leave(t)
}
