//go:build long

package story

import (
	"io"
	"net/http"
	"regexp"
	"slices"
	"testing"

	"github.com/catga/catga-go/internal/natstest"
)

// viewedRoutes are the routes of the dashboard's API that take no ID from another response.
var viewedRoutes = []string{
	"state", "findings", "history", "doctor", "paused", "owners", "schedules", "groups", "streams", "nodes/shop-0",
	"kinds/waiting", "kinds/poison", "kinds/finished", "stores", "stores/values", "presence", "presence/sessions",
	"dead", "dead?group=kind:poison", "jobs", "jobs/count", "job?id=secret-job-id", "queued", "queued/count",
}

var (
	secretPattern = regexp.MustCompile(`secret-[a-z-]+`)
	letterPattern = regexp.MustCompile(`"seq":"?(\d+)`)
)

func TestPermissionsRevealTheSameAsBefore(t *testing.T) {
	urls := map[build]string{}
	for b, program := range buildLongterm(t) {
		urls[b] = startSite(t, program).command("expose") + "/api/v1/"
		natstest.Eventually(t, "the dashboard shows the dead letter", func() bool {
			return slices.Contains(listSecrets(t, urls[b], "bodies"), "secret-dead-body")
		})
	}

	for _, action := range []string{
		"read", "bodies", "replay", "drop", "pause", "demo", "run", "signal", "discard", "seek", "configure", "retire", "state",
	} {
		before := listSecrets(t, urls[previous], action)
		after := listSecrets(t, urls[current], action)
		t.Logf("%s reveals %q before, and %q now", action, before, after)

		if !slices.Equal(after, before) {
			t.Errorf("%s reveals %q, want %q", action, after, before)
		}
	}
}

// listSecrets returns the customer data that a viewer with Read and one more action can see.
func listSecrets(t *testing.T, api, action string) []string {
	view := func(route string) string {
		request := must(http.NewRequestWithContext(t.Context(), http.MethodGet, api+route, nil))
		request.Header["Grant"] = []string{"read", action}

		response := must(http.DefaultClient.Do(request))
		defer response.Body.Close()
		return string(must(io.ReadAll(response.Body)))
	}

	var seen string
	for _, route := range viewedRoutes {
		seen += view(route)
	}
	for _, letter := range letterPattern.FindAllStringSubmatch(seen, -1) {
		seen += view("dead/" + letter[1])
	}

	secrets := secretPattern.FindAllString(seen, -1)
	slices.Sort(secrets)
	return slices.Compact(secrets)
}
