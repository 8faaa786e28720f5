package dashboard

import (
	"bufio"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"
)

func TestOriginCheckBehindAProxy(t *testing.T) {
	const public = "ops.example:8080"
	h := Handler(newShop(t).a, Config{Authorize: allowAll})
	for name, c := range map[string]struct {
		header map[string]string
		want   int
	}{
		"forwarded host":            {map[string]string{"X-Forwarded-Host": public}, 200},
		"two proxies":               {map[string]string{"X-Forwarded-Host": public + ", inner.example"}, 200},
		"only the dashboard's own":  {map[string]string{"X-Catga-Host": public}, 200},
		"forwarded without a port":  {map[string]string{"X-Forwarded-Host": "ops.example", "X-Catga-Host": public}, 200},
		"no evidence":               {nil, 403},
		"another site":              {map[string]string{"X-Forwarded-Host": public, "Origin": "http://other.example"}, 403},
		"another port":              {map[string]string{"X-Forwarded-Host": "ops.example"}, 403},
		"opaque origin":             {map[string]string{"Origin": "null"}, 403},
		"the browser says it is so": {map[string]string{"X-Forwarded-Host": public, "Sec-Fetch-Site": "cross-site"}, 403},
	} {
		r := httptest.NewRequest(http.MethodPost, "http://127.0.0.1:7400/api/v1/kinds/job/pause", strings.NewReader("{}"))
		r.Header.Set("Origin", "http://"+public)
		for key, value := range c.header {
			r.Header.Set(key, value)
		}
		w := httptest.NewRecorder()
		if h.ServeHTTP(w, r); w.Code != c.want {
			t.Errorf("%s: status %d, want %d", name, w.Code, c.want)
		}
	}
}

func TestMountPoints(t *testing.T) {
	h := Handler(newShop(t).a, Config{})
	for _, c := range []struct {
		prefix, path string
		status       int
		want         string // in the body, or the Location of a redirect
	}{
		{"/cluster", "/cluster/", 200, "<!doctype html>"},
		{"/cluster/", "/cluster/", 200, "<!doctype html>"},
		{"/cluster/", "/cluster/app.js", 200, "import "},
		{"/cluster/", "/cluster/api/v1/owners/key/a%2F%2Fb", 200, `"key":"a//b"`},
		{"/cluster/", "/cluster/api", 404, "no_such_path"},
		{"", "//api/v1/owners/key/k", 200, `"key":"k"`}, // nginx: location /cluster { proxy_pass http://app/; }
		{"/ops/cluster", "/ops/cluster?a=1", 307, "./cluster/?a=1"},
	} {
		w := httptest.NewRecorder()
		http.StripPrefix(c.prefix, h).ServeHTTP(w, httptest.NewRequest(http.MethodGet, c.path, nil))
		if got := w.Header().Get("Location") + w.Body.String(); w.Code != c.status || !strings.Contains(got, c.want) {
			t.Errorf("%s below %q: status %d, %.80q; want %d, %q", c.path, c.prefix, w.Code, got, c.status, c.want)
		}
	}
}

func TestEventStreamBehindAProxy(t *testing.T) {
	app := httptest.NewServer(http.StripPrefix("/cluster/", Handler(newShop(t).a, Config{})))
	defer app.Close()
	upstream, err := url.Parse(app.URL)
	if err != nil {
		t.Fatal(err)
	}
	proxy := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(upstream) }})
	defer proxy.Close()
	r, err := proxy.Client().Get(proxy.URL + "/cluster/api/v1/live")
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	if got := r.Header.Get("X-Accel-Buffering"); got != "no" {
		t.Errorf("X-Accel-Buffering is %q, so nginx would hold the events back", got)
	}
	for lines := bufio.NewScanner(r.Body); lines.Text() != "event: state"; {
		if !lines.Scan() {
			t.Fatalf("the stream ended without a state: %s, %v", r.Status, lines.Err())
		}
	}
}
