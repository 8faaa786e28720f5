//go:build long

package faults_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// Four senders store large batches, each with a key of its own, while NATS servers are killed. What is stored is
// handled, and each key in the order in which its messages were sent.
func TestBatchesOfAKeyAreInOrder(t *testing.T) {
	natstest.Slow(t)
	for _, servers := range []int{1, 3} {
		t.Run(fmt.Sprint(servers), func(t *testing.T) {
			t.Parallel()
			const senders, size, kills = 4, 100, 5
			random := rand.New(rand.NewPCG(natstest.Seed(), uint64(servers)))
			synced := natstest.ConfigText("jetstream { sync_interval: always }")
			nats := &natstest.Cluster{}
			if servers == 1 {
				nats.Servers = append(nats.Servers, natstest.Start(t, synced))
			} else {
				nats = natstest.StartCluster(t, servers, synced)
			}

			var mu sync.Mutex
			ran := map[string][]int{} // what each key has handled for the first time
			seen := map[string]bool{}
			node := join(t, nats.URL(), "a", func(_ context.Context, m *cluster.Msg[job]) error {
				mu.Lock()
				defer mu.Unlock()
				if !seen[m.Body.ID] {
					seen[m.Body.ID] = true
					var n int
					_, err := fmt.Sscan(string(m.Body.Body), &n)
					must(t, err)
					ran[m.Key] = append(ran[m.Key], n)
				}
				return nil
			})

			ctx, stop := context.WithCancel(t.Context())
			var sending sync.WaitGroup
			var stored [senders][]string
			for i := range senders {
				key := fmt.Sprint("key-", i)
				sending.Go(func() {
					for n := 0; ctx.Err() == nil; n += size {
						batch := make([]cluster.Message, size)
						for j := range batch {
							batch[j] = job{ID: fmt.Sprint(key, "-", n+j), Body: fmt.Append(nil, n+j)}
						}
						pass(500 * time.Millisecond) // the messages of a key run one after the other
						limited, cancel := context.WithTimeout(t.Context(), time.Minute)
						err := node.SendBatch(limited, cluster.Key(key), batch)
						cancel()
						each, _ := errors.AsType[*cluster.BatchError](err)
						for j, m := range batch {
							if err == nil || each != nil && each.Errors[j] == nil {
								stored[i] = append(stored[i], m.(job).ID)
							}
						}
					}
				})
			}
			for range kills {
				pass(time.Duration(random.IntN(3000)) * time.Millisecond)
				s := nats.Servers[random.IntN(servers)]
				s.Kill()
				pass(time.Duration(random.IntN(1000)) * time.Millisecond)
				s.Restart(t)
			}
			stop()
			sending.Wait()

			for i, ids := range stored {
				if len(ids) == 0 {
					t.Errorf("no message of key %d was stored", i)
				}
				for missing := len(ids); missing > 0; {
					before := missing
					await(t, fmt.Sprintf("more of the %d missing messages of key %d are handled", missing, i), func() bool {
						mu.Lock()
						defer mu.Unlock()
						missing = 0
						for _, id := range ids {
							if !seen[id] {
								missing++
							}
						}
						return missing < before
					})
				}
			}
			mu.Lock()
			defer mu.Unlock()
			for key, all := range ran {
				for i := 1; i < len(all); i++ {
					if all[i] < all[i-1] {
						natstest.Violationf(t, "%s: %d was handled after %d", key, all[i], all[i-1])
					}
				}
				t.Logf("%s: %d messages", key, len(all))
			}
		})
	}
}
