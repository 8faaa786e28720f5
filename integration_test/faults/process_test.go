//go:build long

package faults_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

type nodeSpec struct{ URL, ID string }

// runNode is the main of a process with one node. It says when it has joined and
// which jobs it runs, until its input ends.
func runNode(s nodeSpec) error {
	ctx := context.Background()
	nc, err := cluster.Dial(ctx, s.URL)
	if err != nil {
		return err
	}
	defer nc.Close()
	n, err := cluster.New(nc, cluster.Config{Cluster: clusterName, Node: s.ID})
	if err != nil {
		return err
	}
	defer n.Close()
	cluster.HandleCall(n, func(_ context.Context, m *cluster.Msg[job]) (string, error) {
		natstest.Report(m.Body.ID)
		return s.ID, nil
	})
	if err := n.Join(ctx); err != nil {
		return err
	}
	fmt.Println("joined")
	natstest.AwaitEndOfInput()
	return nil
}

// startNode starts a process with one node and waits until it has joined. The
// jobs that it runs are counted in r.
func startNode(t *testing.T, url, id string, r *runs) *natstest.Child {
	t.Helper()
	p := natstest.SpawnJSON(t, natstest.Role(nodeSpec{url, id}), r.add)
	p.Await("joined")
	return p
}
