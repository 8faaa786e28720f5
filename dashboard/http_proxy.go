package dashboard

import (
	"net/http"
	"net/url"
	"path"
	"strings"
)

// withOriginCheck rejects cross-origin POST requests, to which browsers attach the viewer's cookies (CSRF).
func withOriginCheck(next http.Handler) http.Handler {
	guard := http.NewCrossOriginProtection()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if guard.Check(r) != nil && !isSameOriginBehindProxy(r) {
			writeError(w, r, &Problem{http.StatusForbidden, "other_site", "Cross-origin request denied."})
			return
		}
		next.ServeHTTP(w, r)
	})
}

// isSameOriginBehindProxy recognizes a same-origin request whose Host header a reverse proxy has rewritten. Over plain
// HTTP, browsers send no Sec-Fetch-Site, so the only evidence is that Origin matches the host that the browser used.
// The proxy may pass that host in X-Forwarded-Host, and the dashboard's script sends it in X-Catga-Host for proxies
// that do not. Another site cannot forge either header: setting one requires a CORS preflight, which fails.
func isSameOriginBehindProxy(r *http.Request) bool {
	origin, err := url.Parse(r.Header.Get("Origin"))
	if err != nil || origin.Host == "" || r.Header.Get("Sec-Fetch-Site") != "" {
		return false
	}
	forwarded, _, _ := strings.Cut(r.Header.Get("X-Forwarded-Host"), ",") // each further proxy appends a value
	return strings.EqualFold(origin.Host, strings.TrimSpace(forwarded)) ||
		strings.EqualFold(origin.Host, r.Header.Get("X-Catga-Host"))
}

// withCleanPath normalizes the path that is left after a prefix was stripped, which may lack its leading slash or have
// two. ServeMux would redirect such a request to an absolute path, which lies outside the mount point.
func withCleanPath(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		escaped := path.Clean("/" + r.URL.EscapedPath())
		if requested, err := url.ParseRequestURI(r.RequestURI); err == nil && r.URL.Path == "" {
			// The dashboard uses relative URLs, which resolve correctly only if its own URL ends in a slash.
			if _, last := path.Split(requested.EscapedPath()); last != "" {
				w.Header().Set("Location", strings.TrimSuffix("./"+last+"/?"+requested.RawQuery, "?"))
				w.WriteHeader(http.StatusTemporaryRedirect)
				return
			}
		}
		unescaped, err := url.PathUnescape(escaped)
		if err != nil {
			http.NotFound(w, r)
			return
		}
		r = r.Clone(r.Context())
		r.URL.Path, r.URL.RawPath = unescaped, escaped
		next.ServeHTTP(w, r)
	})
}
