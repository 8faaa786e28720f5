//go:build long

package released_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/dashboard"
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

// The long keys make the snapshot of the older node span several pages.
func TestDashboardSearchesPresenceOfBothVersions(t *testing.T) {
	url := natstest.Start(t).URL()
	for id, program := range map[string]string{"old": must(t, previous.program), "new": must(t, current.program)} {
		p := start(t, program, spec{ID: id, URL: url, API: ninthAPI})
		p.await(t, "joined")
		for i := range 60 {
			p.run(t, "log-in", fmt.Sprintf("%0900d", i))
		}
		p.run(t, "log-in", "ann")
	}

	n, err := cluster.New(natstest.Dial(t, url), cluster.Config{Cluster: "shop"})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	if err := n.Observe(bounded(t)); err != nil {
		t.Fatal(err)
	}

	handler := dashboard.Handler(n, dashboard.Config{Authorize: func(*http.Request, dashboard.Action) error { return nil }})
	for path, parts := range map[string][]string{
		"presence":                {`"node":"new","count":61`, `"node":"old","count":61`},
		"presence/users?prefix=a": {`"matches":2`, `"id":"new.61"`, `"id":"old.61"`},
	} {
		response := httptest.NewRecorder()
		handler.ServeHTTP(response, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/api/v1/"+path, nil))
		for _, want := range parts {
			if !strings.Contains(response.Body.String(), want) {
				t.Errorf("GET %s = %s, want %s", path, response.Body, want)
			}
		}
	}
}
