package dashboard

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// An empty, negative or misspelled field must not make a request apply to more than was intended.
func TestMistakesDoNotWidenRequests(t *testing.T) {
	s := newShop(t)
	close(s.free)
	s.send(t, "fail: 1", "fail: 2")
	i := Inspect(s.a)
	s.state(t, i, "two dead letters", func(d *State) bool { return d.Totals.Dead == 2 })
	h := newHandler(i, Config{Authorize: allowAll}, defaultSearchSlice)
	for _, c := range [][2]string{
		{"dead/drop", `{"group":"kind:job","limit":-1}`},
		{"dead/drop", `{"group":"kind:job","limt":1}`},
		{"dead/drop", `{"group":"kind:job","until":""}`},
		{"dead/replay", `{"group":"","seqs":[]}`},
		{"kinds/job/pause", `{"nodes":[]}`},
		{"kinds/job/pause", `{"nodes":[""]}`},
		{"kinds/job/pause", `{"node":"orders-1"}`},
	} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/api/v1/"+c[0], strings.NewReader(c[1])))
		if w.Code != http.StatusBadRequest {
			t.Errorf("POST %s %s: %d %s", c[0], c[1], w.Code, w.Body)
		}
	}
	for _, which := range []Selection{{}, {Limit: 1}, {Kind: "job", Limit: -1}} {
		_, err := i.Drop(t.Context(), which)
		if p, ok := errors.AsType[*Problem](err); !ok || p.Status != http.StatusBadRequest {
			t.Errorf("Drop(%+v): %v", which, err)
		}
	}
	if letters, err := i.Letters(t.Context(), Selection{Kind: "job"}, 0); err != nil || len(letters) != 2 {
		t.Errorf("%d of 2 dead letters are left (%v)", len(letters), err)
	}
}
