//go:build long

package machines_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/catga/catga-go/dashboard"
	"github.com/catga/catga-go/internal/natsio"
)

// TestDeploymentIsInvisible restarts one copy after the other, behind a load balancer that polls /ready.
func TestDeploymentIsInvisible(t *testing.T) {
	s := newShop(t)
	s.start(s.copies...)
	time.Sleep(2 * time.Second) // The tasks of the cold start settle.
	ctx, stop := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer stop()

	var isUsed [3]atomic.Bool
	for i, c := range s.copies {
		clients.Go(func() {
			for natsio.Sleep(ctx, 100*time.Millisecond) {
				isUsed[i].Store(c.isReady())
			}
		})
	}
	var ledger []string
	clients.Go(func() {
		for i := 0; natsio.Sleep(ctx, 10*time.Millisecond); i++ {
			if id := fmt.Sprint("order-", i); isUsed[i%3].Load() {
				if err := s.copies[i%3].get("/order?id=" + id); err != nil {
					t.Error(err)
				}
				ledger = append(ledger, listOrderLines(id)...)
			}
		}
	})
	inspector := dashboard.Inspect(s.observe())
	clients.Go(func() {
		for natsio.Sleep(ctx, time.Second) {
			state, err := inspector.State(t.Context())
			if err != nil {
				t.Errorf("the status has failed: %v", err)
			} else if state.Complete(0); len(state.Findings) > 0 {
				t.Errorf("the status is not quiet: %+v", state.Findings)
			}
		}
	})

	for range *deployments {
		for _, c := range s.copies {
			before := s.countTaskStarts()
			c.stop(syscall.SIGTERM)
			s.start(c)
			time.Sleep(3 * time.Second) // Its tasks return, and it serves requests.
			for device, starts := range s.countTaskStarts() {
				if moves := starts - before[device]; moves > 2 {
					t.Errorf("the restart of %s has moved %s %d times", c.Name, device, moves)
				}
			}
		}
	}
	stop()
	clients.Wait()
	if t.Logf("%d orders", len(ledger)/len(listOrderLines(""))); len(ledger) == 0 {
		t.Error("there was no traffic")
	}
	s.awaitLines(ledger)
}

func (s *shop) countTaskStarts() map[string]int {
	s.mu.Lock()
	defer s.mu.Unlock()
	starts := map[string]int{}
	for i := range deviceCount {
		device := fmt.Sprint("device-", i)
		starts[device] = s.printed[device]
	}
	return starts
}
