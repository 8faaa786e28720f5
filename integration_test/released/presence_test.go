//go:build long

package released_test

import (
	"errors"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/presence"
)

func TestPresenceBesideThePreviousRelease(t *testing.T) {
	url := natstest.Start(t).URL()
	old := start(t, must(t, previous.program), spec{ID: "old", URL: url, API: previous.api})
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
