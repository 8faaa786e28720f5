//go:build long

package replicas_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/dashboard"
	"github.com/catga/catga-go/internal/natstest"
)

// The observer uses the third server, from which every node and every replica looks healthy.
func TestBrokenRouteBetweenTwoServersIsAFinding(t *testing.T) {
	natstest.Slow(t)
	c := natstest.StartPartitionable(t, 3)
	newNode := func(id string, s *natstest.Server) *cluster.Node {
		n, err := cluster.New(natstest.Dial(t, s.URL()), cluster.Config{Cluster: "shop", Node: id, MaxBytes: 32 << 20})
		check(t, err)
		t.Cleanup(func() { _ = n.Close() })
		return n
	}
	for i, s := range c.Servers {
		check(t, newNode(fmt.Sprint("n", i+1), s).Join(t.Context()))
	}
	observer := newNode("", c.Servers[2])
	check(t, observer.Observe(t.Context()))
	awaitStatus := func(what string, isPartitioned bool, tolerated int) {
		t.Helper()
		var last string
		for deadline := time.Now().Add(2 * time.Minute); time.Now().Before(deadline); {
			s, err := dashboard.Inspect(observer).State(t.Context())
			if last = fmt.Sprint(err); err == nil {
				s.Complete(0)
				isNamed := slices.ContainsFunc(s.Findings, func(f dashboard.Finding) bool { return f.Code == "node_unreachable" })
				if isNamed == isPartitioned && s.ToleratedFailures == tolerated {
					return
				}
				last = fmt.Sprintf("%d tolerated failures and %+v", s.ToleratedFailures, s.Findings)
			}
			time.Sleep(500 * time.Millisecond) // Each status makes dozens of requests.
		}
		t.Fatalf("%s, the status has %s", what, last)
	}

	awaitStatus("at first", false, 1)
	heal := c.CutRoute(c.Servers[0], c.Servers[1])
	awaitStatus("without the route", true, 0)
	heal()
	awaitStatus("after the repair", false, 1)
}
