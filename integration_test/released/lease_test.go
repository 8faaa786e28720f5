//go:build long

package released_test

import (
	"testing"

	"github.com/catga/catga-go/internal/natstest"
)

// TestVersionsKeepTasksApartUnderNetworkFaults cuts a node off from NATS until a node of the other version has taken its
// tasks. The two directions are those of a rolling update and of a rollback.
func TestVersionsKeepTasksApartUnderNetworkFaults(t *testing.T) {
	natstest.Slow(t)
	directions(t, func(t *testing.T, from, to string, api api) {
		url := natstest.Start(t).URL()
		link := natstest.NewProxy(t, url)
		a := start(t, from, spec{ID: "a", URL: link.URL(), API: api})
		a.await(t, "joined")
		prepareRollback(t, url)
		b := start(t, to, spec{ID: "b", URL: url, API: api})
		b.await(t, "joined")
		awaitTasks(t, []*process{a, b})

		link.Hold()
		awaitTasks(t, []*process{b})
		link.Release()
		awaitTasks(t, []*process{a, b})

		link.Refuse()
		link.Drop()
		awaitTasks(t, []*process{b})
		link.Accept()
		awaitTasks(t, []*process{a, b})

		log := mergeLogs(a, b)
		checkTaskFences(t, log)
		checkTaskOverlaps(t, log)
	})
}
