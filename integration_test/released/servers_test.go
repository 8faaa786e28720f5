//go:build long

package released_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/catga/catga-go/internal/natstest"
)

// Three embedded servers are updated one at a time, rolled back and updated again. Each keeps its identity, and accepts
// the files of the other version and the old token.
func TestEmbeddedServersAreUpdatedAndRolledBack(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	dir, addrs := t.TempDir(), natstest.Addrs(t, 6)
	peers := []string{"n1=" + addrs[3], "n2=" + addrs[4], "n3=" + addrs[5]}
	startNode := func(v *version, i int) *process {
		id := fmt.Sprint("n", i+1)
		return start(t, must(t, v.program), spec{
			ID: id, API: previous.api, Dir: filepath.Join(dir, id), Addr: addrs[i], Route: addrs[3+i], Peers: peers,
			Token: "new", OldToken: "old",
		})
	}
	nodes := []*process{startNode(previous, 0), startNode(previous, 1), startNode(previous, 2)}
	for _, p := range nodes {
		p.await(t, "joined")
	}
	var identities []string
	natstest.Eventually(t, "the cluster has an identity", func() bool {
		identities = readIdentities(dir, len(nodes))
		return !slices.Contains(identities, "")
	})
	for _, v := range []*version{current, previous, current} {
		for i := range nodes {
			nodes[i].kill()
			nodes[i] = startNode(v, i)
			nodes[i].await(t, "joined")
			natstest.Dial(t, "nats://old@"+addrs[i]).Close()
		}
		if got := readIdentities(dir, len(nodes)); !slices.Equal(got, identities) {
			t.Errorf("the identities have changed from %q to %q", identities, got)
		}
	}
	for i := range nodes {
		if _, err := os.Stat(filepath.Join(dir, fmt.Sprint("n", i+1), "catga.damaged")); err == nil {
			t.Errorf("n%d has set a copy aside", i+1)
		}
	}
}

// readIdentities returns the IDs of each server and of its cluster, or "" for a server that does not know them yet.
func readIdentities(dir string, servers int) []string {
	identities := make([]string, servers)
	for i := range identities {
		var id struct {
			Server  string `json:"server_id"`
			Cluster string `json:"cluster_id"`
		}
		data, err := os.ReadFile(filepath.Join(dir, fmt.Sprint("n", i+1), "catga.identity"))
		data, _, _ = bytes.Cut(data, []byte("\n")) // A checksum follows.
		if err == nil && json.Unmarshal(data, &id) == nil && id.Cluster != "" {
			identities[i] = id.Server + " in " + id.Cluster
		}
	}
	return identities
}
