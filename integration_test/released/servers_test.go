//go:build long

package released_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/catga/catga-go/internal/natstest"
)

// Three embedded servers are updated one at a time, rolled back and updated again. The release knows neither the identity of
// the cluster nor the record of its files.
func TestEmbeddedServersAreUpdatedAndRolledBack(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	release := releases[len(releases)-1]
	dir, addrs := t.TempDir(), natstest.Addrs(t, 6)
	startNode := func(v *version, i int) *process {
		id := fmt.Sprint("n", i+1)
		return start(t, must(t, v.program), spec{
			ID: id, API: release.api, Dir: filepath.Join(dir, id), Addr: addrs[i], Route: addrs[3+i], Peers: addrs[3:],
		})
	}
	nodes := []*process{startNode(release, 0), startNode(release, 1), startNode(release, 2)}
	for _, p := range nodes {
		p.await(t, "joined")
	}
	for _, v := range []*version{current, release, current} {
		for i := range nodes {
			nodes[i].kill()
			nodes[i] = startNode(v, i)
			nodes[i].await(t, "joined")
		}
	}
	for i := range nodes {
		if _, err := os.Stat(filepath.Join(dir, fmt.Sprint("n", i+1), "catga.damaged")); err == nil {
			t.Errorf("n%d has set a copy aside", i+1)
		}
	}
}
