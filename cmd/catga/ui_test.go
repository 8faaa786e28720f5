package main

import (
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestDashboardOnLoopbackAnswersOnlyLocalHosts(t *testing.T) {
	for _, c := range []struct {
		listening, host string
		isAnswered      bool
	}{
		{"127.0.0.1", "127.0.0.1:7400", true},
		{"127.0.0.1", "localhost:7400", true},
		{"127.0.0.1", "LOCALHOST", true},
		{"127.0.0.1", "192.0.2.1:8080", true}, // through a forwarded port
		{"::1", "[::1]:7400", true},
		{"127.0.0.1", "other.example:7400", false},
		{"127.0.0.1", "localhost.other.example", false},
		{"127.0.0.1", "127.0.0.1.other.example", false},
		{"127.0.0.1", "", false},
		{"::1", "other.example", false},
		{"0.0.0.0", "ops.example", true},
	} {
		isAnswered := false
		h := requireLocalHost(&net.TCPAddr{IP: net.ParseIP(c.listening)}, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
			isAnswered = true
		}))

		r, w := httptest.NewRequest(http.MethodGet, "/api/v1/state", nil), httptest.NewRecorder()
		r.Host = c.host
		h.ServeHTTP(w, r)
		if isAnswered != c.isAnswered || !isAnswered && w.Code != http.StatusForbidden {
			t.Errorf("on %s, the host %q gets status %d, want an answer: %v", c.listening, c.host, w.Code, c.isAnswered)
		}
	}
}
