//go:build long

package replicas_test

import (
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/natstest/testbed"
)

// A machine that fails without closing its connections keeps receiving a third of the direct gets. Hedging must make up for
// them quickly, and without flooding the other servers.
func TestSilentMachine(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		var gets atomic.Int64
		server, err := testbed.Start(t.Context(), testbed.Config{Domain: "hub", Trace: func(_ *testbed.Link, frame []byte, _ bool) {
			if strings.HasPrefix(string(frame), "PUB "+directGet) {
				gets.Add(1)
			}
		}})
		check(t, err)
		t.Cleanup(server.Close)
		server.SetLatency(func() time.Duration { return roundTrip / 2 })

		s := newShop(t, "", nats.InProcessServer(server.NewLink("shop")))
		s.startWorker(t)
		s.storeRecords(t)
		before := s.measure(t, &gets)
		loseGets(server)
		after := s.measure(t, &gets)

		for name, got := range after {
			limit := cost{took: 4*before[name].took + 500*time.Millisecond, gets: 4*before[name].gets + 50}
			if got.took > limit.took || got.gets > limit.gets {
				t.Errorf("%s took %v and %d direct gets, want at most %v and %d", name, got.took, got.gets, limit.took, limit.gets)
			}
		}
	})
}

// Real servers fail in the same way, but their speed depends on the machine.
func TestReadsAreCompleteBesideASilentMachine(t *testing.T) {
	c := natstest.StartPartitionable(t, 3)
	s := newShop(t, c.Servers[0].URL())
	s.startWorker(t)
	s.storeRecords(t)
	time.Sleep(5 * time.Second) // Followers begin to answer direct gets a while after a stream is created.

	defer c.Partition(c.Servers[2], true)()
	time.Sleep(10 * time.Second)    // The others elect new leaders.
	s.measure(t, new(atomic.Int64)) // It fails if anything is missing.
}

const (
	directGet = "$JS.API.DIRECT.GET."
	roundTrip = time.Millisecond
)

// loseGets loses two consecutive direct gets out of six, but no query three times in a row. Unlike chance, that has a worst case.
func loseGets(server *testbed.Server) {
	gets := 0
	losses := map[string]int{}
	trap := testbed.Trap{Effect: testbed.LoseRequest, Match: func(p testbed.Publish) bool {
		if !strings.HasPrefix(p.Subject, directGet) {
			return false
		}

		gets++
		query := p.Subject + string(p.Payload)
		if gets%6 >= 2 || losses[query] == 2 {
			delete(losses, query)
			return false
		}
		losses[query]++
		return true
	}}
	trap.OnStrike = func(*testbed.Link, testbed.Publish) { server.SetTrap(trap) }
	server.SetTrap(trap)
}

// cost is what a path or a search has needed.
type cost struct {
	took time.Duration
	gets int64
}

// measure uses each path and search. gets counts the direct gets.
func (s *shop) measure(t *testing.T, gets *atomic.Int64) map[string]cost {
	costs := map[string]cost{}
	run := func(name string, work func()) {
		began := time.Now()
		earlierGets := gets.Load()
		work()
		costs[name] = cost{took: time.Since(began), gets: gets.Load() - earlierGets}
	}

	paths := s.paths(t.Context())
	for _, name := range slices.Sorted(maps.Keys(paths)) {
		run(name, func() { s.awaitHandled(t, s.send(t, paths[name])) })
	}
	time.Sleep(4 * time.Second) // Searches are throttled until the queues have been idle for a while.
	searches := s.searches(t.Context())
	for _, name := range slices.Sorted(maps.Keys(searches)) {
		run(name, func() { expectComplete(t, name, searches[name]) })
	}
	return costs
}
