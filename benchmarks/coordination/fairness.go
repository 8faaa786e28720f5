package coordination

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/internal/natsio"
)

const (
	contenders = 8
	holdTime   = 10 * time.Millisecond
	// farRoundTrip is added between every second contender and its server.
	farRoundTrip = 2 * time.Millisecond
)

// turn is one acquisition of a contended lock.
type turn struct {
	isFar              bool
	requested, granted time.Time
}

// computeFarShare returns the percentage of the turns that went to the distant contenders.
func computeFarShare(turns []turn) float64 {
	far := 0
	for _, t := range turns {
		if t.isFar {
			far++
		}
	}
	return 100 * float64(far) / float64(len(turns))
}

// computeMostWaited returns the largest number of turns that began while one request was waiting.
func computeMostWaited(turns []turn) float64 {
	most := 0
	for _, t := range turns {
		waited := 0
		for _, other := range turns {
			if other.granted.After(t.requested) && other.granted.Before(t.granted) {
				waited++
			}
		}
		most = max(most, waited)
	}
	return float64(most)
}

// measureFairness returns a case that computes a figure from the turns of contenders for one lock.
func (s *Suite) measureFairness(compute func([]turn) float64) func(context.Context, *side) (float64, error) {
	return func(ctx context.Context, at *side) (float64, error) {
		duration := 2 * s.sample // A turn takes much longer than the operations of the other cases.
		var proxies sync.WaitGroup
		defer proxies.Wait()
		ctx, cancel := context.WithTimeout(ctx, duration+startTimeout)
		defer cancel()
		defer at.dropClients()
		for i := range contenders {
			// The near half has proxies too, so that only the delay differs.
			listener, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				return 0, err
			}
			var delay time.Duration
			if isFar(i) {
				delay = farRoundTrip / 2
			}
			scheme, target, _ := strings.Cut(at.urls[i/2%len(at.urls)], "://") // Both halves use the same servers.
			proxies.Go(func() { bench.ServeDelayed(ctx, listener, target, delay) })
			if err := at.addClient(ctx, fmt.Sprint(scheme, "://", listener.Addr())); err != nil {
				return 0, err
			}
		}
		turns, err := contend(ctx, at.clients, duration)
		return compute(turns), err
	}
}

func isFar(contender int) bool { return contender%2 == 1 }

// contend makes each client request one lock in a loop. Requests that are waiting at the end still get their turn, so
// that a starved client is counted.
func contend(ctx context.Context, clients []client, duration time.Duration) ([]turn, error) {
	turns := make([][]turn, len(clients))
	errs := make([]error, len(clients))
	start := time.Now()
	var running sync.WaitGroup
	for i, c := range clients {
		running.Go(func() {
			for errs[i] == nil && time.Since(start) < duration {
				requested := time.Now()
				errs[i] = c.lock(ctx, "fair", func(held context.Context) {
					turns[i] = append(turns[i], turn{isFar(i), requested, time.Now()})
					natsio.Sleep(held, holdTime)
				})
			}
		})
	}
	running.Wait()
	return slices.Concat(turns...), errors.Join(errs...)
}
