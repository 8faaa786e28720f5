//go:build long

package released_test

import (
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// TestKilledNodesAreTakenOver kills all nodes of a release while NATS keeps running, so their records still say that they
// are alive. Current nodes take over their IDs, their lock and their mail.
func TestKilledNodesAreTakenOver(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	forEachRelease(t, firstAPI, func(t *testing.T, release *version) {
		from, to := must(t, release.program), must(t, current.program)
		url := natstest.Start(t).URL()
		join := func(bin, id string) *process {
			p := start(t, bin, spec{ID: id, URL: url, Hold: bin == from, API: firstAPI})
			p.await(t, "joined")
			return p
		}
		a, b := join(from, "a"), join(from, "b")
		fence := store(t, a, b)
		if release == previous {
			if err := tryJoin(t, url); err != nil {
				t.Errorf("Join beside the previous release: %v", err)
			}
		}
		a.kill()
		b.kill()

		b = join(to, "b")
		open(t, b, fence) // It has to declare the holder dead.
		a = join(to, "a")
		handled(t, stored(firstAPI, "a", "b"), a, b)
	})
}

// tryJoin returns the result of Join for a current node, which then leaves.
func tryJoin(t *testing.T, url string) error {
	t.Helper()
	n, err := cluster.New(natstest.Dial(t, url), cluster.Config{Cluster: "shop"})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	return n.Join(bounded(t))
}
