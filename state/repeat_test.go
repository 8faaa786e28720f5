package state_test

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/state"
)

func (s shop) remind(id, text string) state.Option {
	return state.Send(must(s.node.Pack(s.t.Context(), cluster.Any(), receipt{text}, cluster.ID(id), cluster.After(time.Hour)))...)
}

// openObserver opens the store on a new observer, which shares the connection of a member.
func openObserver(t *testing.T, member *cluster.Node) shop {
	n := must(cluster.New(member.Conn(), cluster.Config{Cluster: member.Cluster()}))
	t.Cleanup(func() { _ = n.Close() })
	must(0, n.Observe(t.Context()))
	return openShop(t, n)
}

// Observers cannot hold the lock of the relay, so each of them sends the rows of all.
func TestConcurrentRelaysKeepTheLastReminder(t *testing.T) {
	runWithWorker(t, func(t *testing.T, c *clustertest.Cluster, worker *cluster.Node) {
		var want []string
		var customers sync.WaitGroup
		for gateway := range 4 {
			s := openObserver(t, worker)
			for cart := range 5 {
				id := fmt.Sprint(gateway, "-", cart)
				want = append(want, id+" last")
				customers.Go(func() {
					for _, version := range []string{" first", " second", " last"} {
						if err := s.add(id, s.remind(id, id+version)); err != nil {
							t.Error(err)
						}
					}
				})
			}
		}
		customers.Wait()
		c.Advance(2 * time.Hour)

		if got := slices.Sorted(slices.Values(listReceipts(c))); !slices.Equal(got, want) {
			t.Errorf("the handler got %v, want %v", got, want)
		}
	})
}

// The relay crashes after each of its writes, and its successor comes after the deduplication window. A crash before a write
// would leave the row of a sent reminder only by chance, because the relay sends to both subjects concurrently.
func TestLateRelayRevivesNoReminder(t *testing.T) {
	natstest.Heavy(t)
	hasRepeated := false
	for write, isLost := 1, true; isLost; write++ {
		runWithWorker(t, func(t *testing.T, c *clustertest.Cluster, worker *cluster.Node) {
			s := openShop(t, c.Node("seller", nil))
			reminder, plain := s.remind("cart", "canceled"), s.send(cluster.Any(), "plain")
			c.SetLatency(time.Millisecond)
			s.mustAdd("warm-up", s.send(cluster.Any(), "plain"))

			lost := c.LoseReply("seller", write)
			_ = s.add("cart", reminder, plain)
			time.Sleep(time.Second) // The relay reaches the write.
			isLost = lost()
			c.Kill("seller")
			err := worker.Cancel(t.Context(), "cart")
			if errors.Is(err, cluster.ErrNotDelayed) {
				openShop(t, worker)
				return
			}
			must(0, err)

			time.Sleep(150 * time.Second) // The deduplication window ends.
			hasRepeated = hasRepeated || openShop(t, worker).countRows() > 0
			c.Settle()
			c.Advance(2 * time.Hour)
			if got := listReceipts(c); slices.Contains(got, "canceled") {
				t.Errorf("write %d: the handler got %v, want no canceled reminder", write, got)
			}
		})
	}
	if !hasRepeated {
		t.Error("no crash has left the row of a reminder that was sent")
	}
}
