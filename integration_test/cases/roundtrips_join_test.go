package cases_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/catga/catga-go/cluster"
)

// handleKinds registers ten kinds, so that a request per kind would show.
func handleKinds(n *cluster.Node, prefix string, options ...cluster.HandleOption) {
	for i := range 10 {
		n.HandleRaw(fmt.Sprint(prefix, i), func(context.Context, *cluster.Msg[cluster.Raw]) (cluster.Raw, error) {
			return cluster.Raw{}, nil
		}, options...)
	}
}

func TestRoundTripsOfJoin(t *testing.T) {
	runSite(t, func(s site) {
		join := func(id string, register func(*cluster.Node)) float64 {
			n := s.newNode(id)
			register(n)
			trips := s.count(func() error { return n.Join(s.ctx) })
			s.check(n.Leave(s.ctx))
			return trips
		}
		worker := func(n *cluster.Node) { handleKinds(n, "old") }
		withLanes := func(n *cluster.Node) { handleKinds(n, "lanes", cluster.PerLane(nil)) }
		subscriber := func(n *cluster.Node) {
			for i := range 3 {
				cluster.Subscribe(n, fmt.Sprint("group", i), func(context.Context, *cluster.Msg[event]) error { return nil })
			}
		}
		for _, register := range []func(*cluster.Node){worker, withLanes, subscriber} {
			join("a", register)
		}
		s.expect("a returning worker", join("a", worker), 13)
		s.expect("a new worker", join("b", worker), 13)
		s.expect("a worker with new kinds", join("b", func(n *cluster.Node) { handleKinds(n, "new") }), 14)
		s.expect("a worker with lanes", join("a", withLanes), 13)
		s.expect("a subscriber", join("a", subscriber), 15)
		s.expect("a member without handlers", join("c", func(*cluster.Node) {}), 11)
		observer := s.newNode("observer")
		s.expect("an observer", s.count(func() error { return observer.Observe(s.ctx) }), 11)
	})
}
