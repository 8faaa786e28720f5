package state_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/natstest/testbed"
	"github.com/catga/catga-go/state"
)

// openAtADistance opens the store on several nodes, each with a round trip of about 2 ms.
func openAtADistance(t *testing.T, nodes int) (stores []*state.Store[int]) {
	t.Helper()
	server, err := testbed.Start(t.Context(), testbed.Config{})
	noError(t, err)
	t.Cleanup(server.Close)

	for i := range nodes {
		link := server.NewLink(fmt.Sprint("node", i))
		nc, err := nats.Connect("", nats.InProcessServer(link))
		noError(t, err)
		t.Cleanup(nc.Close)

		stores = append(stores, openNumbers(t, nc))
		link.SetLatency(func() time.Duration { return 900*time.Microsecond + rand.N(200*time.Microsecond) })
	}
	return stores
}

func TestContendedTransactionsMakeSteadyProgress(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		const nodes, callers = 8, 32
		stores := openAtADistance(t, nodes)

		done := make([]int, callers)
		longest := make([]time.Duration, callers)
		end := time.Now().Add(6 * time.Second)
		var calling sync.WaitGroup
		for i := range callers {
			calling.Go(func() {
				for start := time.Now(); start.Before(end); start = time.Now() {
					if err := transfer(t, stores[i%nodes], fmt.Sprint("own", i), "total"); err != nil {
						t.Error(err)
						return
					}
					done[i]++
					longest[i] = max(longest[i], time.Since(start))
				}
			})
		}
		calling.Wait()

		want := numbers{}
		for i, n := range done {
			want[fmt.Sprint("own", i)] = -n
			want["total"] += n
		}
		wantAll(t, stores[0], want)

		if got, limit := slices.Max(longest), 2*time.Second; got > limit {
			t.Errorf("a transaction has taken %v, want at most %v", got, limit)
		}
	})
}
