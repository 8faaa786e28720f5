package cases_test

import (
	"context"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/natstest/testbed"
)

const roundTrip = 20 * time.Millisecond

// site is a single server, and every node is one roundTrip away from it.
type site struct {
	*testing.T
	ctx    context.Context
	server *testbed.Server
}

func runSite(t *testing.T, test func(site)) {
	natstest.Bubble(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		server, err := testbed.Start(ctx, testbed.Config{})
		s := site{t, ctx, server}
		s.check(err)
		t.Cleanup(server.Close)
		server.SetLatency(func() time.Duration { return roundTrip / 2 })
		test(s)
	})
}

func (s site) check(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// newNode returns a node with a new connection, which therefore has cached nothing.
func (s site) newNode(id string) *cluster.Node {
	nc, err := cluster.Dial(s.ctx, "", nats.InProcessServer(s.server.NewLink(id)))
	s.check(err)
	s.Cleanup(nc.Close)
	n, err := cluster.New(nc, cluster.Config{Cluster: "test", Node: id})
	s.check(err)
	s.Cleanup(func() { _ = n.Close() })
	return n
}

// count returns the sequential round trips of an operation. A fixed wait counts too.
func (s site) count(operation func() error) float64 {
	s.Helper()
	start := time.Now()
	s.check(operation())
	return float64(time.Since(start)) / float64(roundTrip)
}

func (s site) expect(name string, got, limit float64) {
	s.Helper()
	s.Logf("%s: %.1f", name, got)
	if got > limit {
		s.Errorf("%s takes %.1f sequential round trips, want at most %v", name, got, limit)
	}
}
