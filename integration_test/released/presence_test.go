//go:build long

package released_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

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

		prepareRollback(t, url)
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

// A hung member makes the current version announce a burst instead of broadcasting it. The previous release must get the
// entries promptly in both cases, and all nodes have its permissions.
func TestPreviousReleaseSeesABurstPromptly(t *testing.T) {
	natstest.Slow(t)
	must(t, current.program) // A build between the measurements would let the load of the machine drift.
	before := timeBurst(t, previous, false)

	check := func(name string, took, limit time.Duration) {
		t.Logf("%s takes %v, and %v within the previous release", name, took, before)
		if took > limit {
			natstest.Latef(t, "%s takes %v, want at most %v", name, took, limit)
		}
	}
	check("a broadcast", timeBurst(t, current, false), 2*before+time.Second)
	check("an announcement", timeBurst(t, current, true), 4*before+2*time.Second) // It causes several snapshots.
}

// timeBurst returns how long 20 MB of entries take to reach a node of the previous release, beside a third member.
func timeBurst(t *testing.T, from *version, isThirdHung bool) time.Duration {
	url := startServer(t, must(t, previous.program))
	join := func(id string, v *version) *process {
		p := start(t, must(t, v.program), spec{ID: id, URL: url, API: previous.api})
		p.await(t, "joined")
		return p
	}

	third := join("third", previous)
	defer third.kill()
	reader := join("reader", previous)
	defer reader.kill()
	owner := join("owner", from)
	defer owner.kill()

	owner.run(t, "log-in", "ann")
	reader.run(t, "present", "ann=owner")
	if isThirdHung {
		third.requireRunning(t)
		third.child.Pause()
	}

	began := time.Now()
	owner.run(t, "log-in-many", "20000")
	reader.run(t, "many-present", "20000")
	return time.Since(began)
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
		prepareRollback(t, url) // Either version may come first.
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
