package embedded

import (
	"net/http"
	"net/http/httptest"
	_ "net/http/pprof" // A program enables the profiler with this import.
	"testing"

	"github.com/catga/catga-go/internal/natstest"
)

// nats-server imports the profiler, too. Nothing tells the two imports apart, so it must stay.
func TestProfilerOfTheProgramWorks(t *testing.T) {
	natstest.Scenario(t)
	start(t, Config{})
	for _, path := range []string{"/debug/pprof/cmdline", "/debug/pprof/goroutine?debug=1", "/debug/vars"} {
		answer := httptest.NewRecorder()
		http.DefaultServeMux.ServeHTTP(answer, httptest.NewRequest(http.MethodGet, path, nil))
		if answer.Code != http.StatusOK {
			t.Errorf("%s: %d", path, answer.Code)
		}
	}
}
