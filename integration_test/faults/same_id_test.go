//go:build long

package faults_test

import (
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// Two nodes react to the same event at the same moment, and send a message with the same ID. On three servers, the
// first one may not be committed yet when the second one arrives. One message is stored, and both nodes know it.
func TestSameIDAtTheSameMoment(t *testing.T) {
	t.Parallel()
	const events = 100
	servers := natstest.StartCluster(t, 3).Servers
	ran := &runs{}
	nodes := []*cluster.Node{join(t, servers[0].URL(), "a", ran.handle), join(t, servers[1].URL(), "b", nil)}
	awaitAll(t, nodes...)
	for i := range events {
		errs := make([]error, len(nodes))
		var all sync.WaitGroup
		for n, node := range nodes {
			all.Go(func() {
				errs[n] = node.Send(t.Context(), cluster.To("a"), job{ID: fmt.Sprint(i)}, cluster.ID(fmt.Sprint(i)))
			})
		}
		all.Wait()
		if (errs[0] == nil) == (errs[1] == nil) || !errors.Is(errors.Join(errs...), cluster.ErrDuplicate) {
			t.Fatalf("event %d: %v", i, errs)
		}
	}
}
