package dashboard

import (
	"bufio"
	"encoding/json"
	"maps"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"
	"time"
)

// serve serves the dashboard of a new cluster.
func serve(t *testing.T) *httptest.Server {
	t.Helper()
	srv := httptest.NewServer(Handler(newShop(t).a, Config{}))
	t.Cleanup(srv.Close)
	return srv
}

func allowAll(*http.Request, Action) error { return nil }

func TestWithoutAuthorizeOnlyReadIsAllowed(t *testing.T) {
	srv := serve(t)
	for path, want := range map[string]int{"dead/replay": 403, "dead/drop": 403, "kinds/job/pause": 403, "demo/kill": 404, "no/such/path": 404} {
		r, err := http.Post(srv.URL+"/api/v1/"+path, "application/json", strings.NewReader("{}"))
		if err != nil {
			t.Fatal(err)
		}
		_ = r.Body.Close()
		if r.StatusCode != want {
			t.Errorf("POST %s: status %d, want %d", path, r.StatusCode, want)
		}
	}
	r, err := http.Get(srv.URL + "/api/v1/state")
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	var s State
	if err := json.NewDecoder(r.Body).Decode(&s); err != nil || r.StatusCode != http.StatusOK || len(s.May) != 0 || len(s.Nodes) != 2 {
		t.Errorf("GET state: status %d, may %v, %d nodes, error %v; want 200, nothing, 2, none", r.StatusCode, s.May, len(s.Nodes), err)
	}
}

// A program may send all fields, and leave one empty.
func TestGroupWithAnEmptyListOfLetters(t *testing.T) {
	s := newShop(t)
	close(s.free)
	s.send(t, "fail: 1")
	i := Inspect(s.a)
	s.state(t, i, "a dead letter", func(d *State) bool { return d.Totals.Dead == 1 })
	w := httptest.NewRecorder()
	newHandler(i, Config{Authorize: allowAll}, defaultSearchSlice).ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/api/v1/dead/drop", strings.NewReader(`{"group":"kind:job","seqs":[]}`)))
	if got := w.Body.String(); got != `{"done":1,"left":0}` {
		t.Errorf("the answer is %s", got)
	}
}

func TestFilesAreSentOnce(t *testing.T) {
	srv := serve(t)
	first, err := http.Get(srv.URL + "/app.js")
	if err != nil {
		t.Fatal(err)
	}
	_ = first.Body.Close()
	q, _ := http.NewRequest(http.MethodGet, srv.URL+"/app.js", nil)
	q.Header.Set("If-None-Match", first.Header.Get("ETag"))
	second, err := http.DefaultClient.Do(q)
	if err != nil {
		t.Fatal(err)
	}
	_ = second.Body.Close()
	if first.StatusCode != http.StatusOK || second.StatusCode != http.StatusNotModified {
		t.Errorf("status %d, then %d; want 200, then 304", first.StatusCode, second.StatusCode)
	}
}

// The variable of a script may be empty.
func TestGroupWithoutAKind(t *testing.T) {
	s := newShop(t)
	close(s.free)
	s.send(t, "fail: 1")
	i := Inspect(s.a)
	s.state(t, i, "a dead letter", func(d *State) bool { return d.Totals.Dead == 1 })
	w := httptest.NewRecorder()
	newHandler(i, Config{Authorize: allowAll}, defaultSearchSlice).ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/api/v1/dead/drop", strings.NewReader(`{"group":"kind:"}`)))
	if w.Code != http.StatusBadRequest {
		t.Errorf("the answer is %d %s", w.Code, w.Body)
	}
}

// The patches of the stream lead from one state to the next, also after the WriteTimeout of the server.
func TestStreamOutlivesTheWriteTimeout(t *testing.T) {
	srv := httptest.NewUnstartedServer(Handler(newShop(t).a, Config{Authorize: allowAll}))
	srv.Config.WriteTimeout = time.Second
	srv.Start()
	t.Cleanup(srv.Close)

	r, err := http.Get(srv.URL + "/api/v1/live")
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	state, events := any(nil), 0
	lines := bufio.NewScanner(r.Body)
	lines.Buffer(nil, 1<<20)
	for events < 4 && lines.Scan() {
		data, ok := strings.CutPrefix(lines.Text(), "data: ")
		if !ok {
			continue
		}
		var p any
		if err := json.Unmarshal([]byte(data), &p); err != nil {
			t.Fatal(err)
		}
		state = merge(state, p)
		events++
	}
	if events < 4 {
		t.Fatalf("the stream ended after %d events: %v", events, lines.Err())
	}
	if s := state.(map[string]any); s["cluster"] != "test" || len(s["nodes"].(map[string]any)) != 2 || len(s["may"].([]any)) != 4 {
		t.Errorf("after 4 events, the state is %v", s)
	}
}

func TestAuthorizeWithoutAStatus(t *testing.T) {
	h := Handler(newShop(t).a, Config{Authorize: func(*http.Request, Action) error { return &Problem{Message: "Only operators may do that."} }})
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/api/v1/state", nil))
	if w.Code != http.StatusForbidden || !strings.Contains(w.Body.String(), "Only operators") {
		t.Errorf("the answer is %d %s", w.Code, w.Body)
	}
}

func TestPatch(t *testing.T) {
	for _, c := range [][2]string{
		{`{}`, `{"a":1}`},
		{`{"a":1,"b":2}`, `{"b":2}`},
		{`{"a":{"x":1,"y":2},"b":[1,2]}`, `{"a":{"y":3},"b":[2]}`},
		{`{"a":{"x":1}}`, `{"a":5}`},
		{`{"a":5}`, `{"a":{"x":{"y":1}}}`},
	} {
		var old, new map[string]any
		if json.Unmarshal([]byte(c[0]), &old) != nil || json.Unmarshal([]byte(c[1]), &new) != nil {
			t.Fatal("bad case")
		}
		if got := merge(old, mergePatch(old, new)); !reflect.DeepEqual(got, any(new)) {
			t.Errorf("%s to %s: patched to %v", c[0], c[1], got)
		}
	}
}

// merge is what the browser does with a patch.
func merge(old, patch any) any {
	p, ok := patch.(map[string]any)
	if !ok {
		return patch
	}
	out := map[string]any{}
	if o, ok := old.(map[string]any); ok {
		maps.Copy(out, o)
	}
	for k, v := range p {
		if v == nil {
			delete(out, k)
			continue
		}
		out[k] = merge(out[k], v)
	}
	return out
}
