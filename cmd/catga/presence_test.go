package main

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/dashboard"
	"github.com/catga/catga-go/presence"
)

func TestPresenceIsListedAndCounted(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	n, err := cluster.New(s.srv.Conn(), cluster.Config{Cluster: "shop", Node: "gateway"})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()

	users := presence.New[string](n, "users")
	_, errAnn := users.Add("ann", "phone")
	_, errEve := users.Add("eve\x1b[2J", "\u202e")
	if err := errors.Join(errAnn, errEve, n.Join(t.Context())); err != nil {
		t.Fatal(err)
	}

	if r := s.want(t, 0, `(?s)ann +gateway +"phone".*eve`, "presence", "users"); strings.ContainsAny(r.out, "\x1b\u202e") {
		t.Errorf("got %q, want no control characters", r.out)
	}
	s.want(t, 0, `^\[\s+\{\s+"key": "ann",\s+"value": "phone",\s+"node": "gateway",[^{]+$`, "presence", "users", "a", "--json")
	s.want(t, 0, "No entries", "presence", "users", "z")
	s.want(t, 0, "No member has this directory", "presence", "rooms")
	s.want(t, exitFailed, "syntax of a kind", "presence", ">")

	metrics := httptest.NewRecorder()
	dashboard.Metrics(n).ServeHTTP(metrics, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", nil))
	if want := `directory="users"} 2`; !strings.Contains(metrics.Body.String(), want) {
		t.Errorf("got the metrics\n%s\nwant %s", metrics.Body, want)
	}
}
