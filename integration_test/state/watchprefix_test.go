package state_test

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/state"
)

// cache is a copy of a store that a watcher maintains until the test ends.
type cache struct {
	mu      sync.Mutex
	values  numbers
	batches int
}

// cachePrefix uses WatchPrefix. Unless check is nil, it gets the values after each batch.
func cachePrefix(t *testing.T, s *state.Store[int], prefix string, check func(numbers)) *cache {
	return startCache(t, func(ctx context.Context, c *cache) {
		for batch, err := range s.WatchPrefix(ctx, prefix) {
			c.apply(t, err, batch...)
			if check != nil {
				check(c.values)
			}
		}
	})
}

// cacheAll uses Watch.
func cacheAll(t *testing.T, s *state.Store[int]) *cache {
	return startCache(t, func(ctx context.Context, c *cache) {
		for change, err := range s.Watch(ctx) {
			c.apply(t, err, change)
		}
	})
}

func startCache(t *testing.T, watch func(context.Context, *cache)) *cache {
	c := &cache{values: numbers{}}
	var watching sync.WaitGroup
	watching.Go(func() { watch(t.Context(), c) })
	t.Cleanup(watching.Wait)
	return c
}

func (c *cache) apply(t *testing.T, err error, batch ...state.Change[int]) {
	if err != nil {
		t.Error(err)
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.batches++
	for _, change := range batch {
		c.values[change.Key] = change.Value
		if change.Deleted {
			delete(c.values, change.Key)
		}
	}
}

func (c *cache) equals(want numbers) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.batches > 0 && maps.Equal(c.values, want)
}

func (c *cache) wantAfter(t *testing.T, d time.Duration, want numbers) {
	t.Helper()
	time.Sleep(d) // The watcher may take this long.
	if !c.equals(want) {
		c.mu.Lock()
		defer c.mu.Unlock()
		t.Errorf("after %d batches, the copy is %.200s, want %.200s", c.batches, fmt.Sprint(c.values), fmt.Sprint(want))
	}
}

// checkBalance returns a check that values add up to zero.
func checkBalance(t *testing.T) func(numbers) {
	return func(values numbers) {
		sum := 0
		for _, n := range values {
			sum += n
		}
		if sum != 0 {
			natstest.Violationf(t, "%d values add up to %d, want 0", len(values), sum)
		}
	}
}

func TestWatchPrefixFollowsItsKeys(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		nc := natstest.Memory(t).Dial(t)
		s := openNumbers(t, nc)
		c := cachePrefix(t, s, "a.b.", checkBalance(t))
		c.wantAfter(t, time.Millisecond, numbers{})

		noError(t, setAll(t, s, numbers{"a.b": 5, "a.bc": 5, "a.b.x": 0, "a.b.y": 0}))
		_, stream := streamOf(t, nc)
		c.wantAfter(t, 2*time.Second, numbers{"a.b.x": 0, "a.b.y": 0})
		noError(t, stream.Purge(t.Context(), jetstream.WithPurgeSubject("$KV."+bucket+".a.b.y")))
		c.wantAfter(t, 2*time.Second, numbers{"a.b.x": 0})

		noError(t, transfer(t, s, "a.b.", "a.b.x")) // The filter does not match the first key.
		c.wantAfter(t, time.Millisecond, numbers{"a.b.": -1, "a.b.x": 1})
		noError(t, transfer(t, s, "a.b.", "a.b..z"))
		c.wantAfter(t, time.Millisecond, numbers{"a.b.": -2, "a.b.x": 1, "a.b..z": 1})
	})
}

func TestWithPrefixReadsTheKeyThatEqualsItInTheSameSnapshot(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		srv := natstest.Memory(t)
		s := openNumbers(t, srv.Dial(t))
		noError(t, transfer(t, s, "a.", "a.x"))

		var transferErr error
		reader := openNumbers(t, natstest.Dial(t, "", nats.InProcessServer(dialer(func() (net.Conn, error) {
			nc, err := srv.Server.InProcessConn()
			return &interrupted{nc, "a=2E", func() { transferErr = transfer(t, s, "a.", "a.x") }}, err
		}))))
		got, err := reader.WithPrefix(t.Context(), "a.")
		noError(t, transferErr)

		if want := (numbers{"a.": -2, "a.x": 2}); err != nil || !maps.Equal(got, want) {
			t.Errorf("WithPrefix() = %v, %v, want %v", got, err, want)
		}
	})
}

func TestNarrowWatchersIgnoreOtherKeys(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		const watchers, seconds = 20, 20
		srv := natstest.Memory(t)
		writer := openNumbers(t, srv.Dial(t))
		noError(t, setAll(t, writer, series("other.", 500, 1)))

		nc := srv.Dial(t)
		s := openNumbers(t, nc)
		for i := range watchers {
			own := series(fmt.Sprint("user.", i, "."), 1, 1)
			noError(t, setAll(t, writer, own))
			cachePrefix(t, s, fmt.Sprint("user.", i, "."), nil).wantAfter(t, time.Millisecond, own)
		}
		if got := nc.Stats().InMsgs; got > 15*watchers {
			t.Errorf("%d watchers of one key each have received %d messages, want NATS to filter", watchers, got)
		}

		before := nc.Stats().OutMsgs
		for range seconds {
			noError(t, increment(t, writer, "other.0"))
			time.Sleep(time.Second) // The watchers poll.
		}
		if got := nc.Stats().OutMsgs - before; got > seconds*watchers/2 {
			t.Errorf("the watchers made %d requests in %d s, want only their shared polls", got, seconds)
		}
	})
}

func TestWatchersReportAMassExpiry(t *testing.T) {
	natstest.Heavy(t)
	const keys, lifetime = 3000, 2 * time.Minute
	for name, maxAge := range map[string]time.Duration{"TTL": 0, "MaxAge": lifetime} {
		t.Run(name, func(t *testing.T) {
			clustertest.FakeTime(t, func(t *testing.T) {
				c := clustertest.New(t)
				node := c.Join(cluster.Config{Streams: map[string]cluster.StreamLimits{"state.s": {MaxAge: maxAge}}}, nil)
				s, err := state.Open[int](t.Context(), node, "s")
				noError(t, err)

				all := numbers{}
				for i := range keys / 500 {
					values := series(fmt.Sprint("s.", i, "."), 500, 1)
					var opts []state.Option
					if maxAge == 0 {
						opts = append(opts, state.TTL(lifetime, slices.Collect(maps.Keys(values))...))
					}
					noError(t, setAll(t, s, values, opts...))
					maps.Copy(all, values)
				}

				whole, prefix := cacheAll(t, s), cachePrefix(t, s, "s.", nil)
				whole.wantAfter(t, lifetime-time.Second, all)
				prefix.wantAfter(t, 0, all)

				c.SetLatency(time.Millisecond)
				whole.wantAfter(t, 2500*time.Millisecond, numbers{})
				prefix.wantAfter(t, 0, numbers{})
			})
		})
	}
}

func TestMassExpiryIsStoredByOneWatcher(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		const keys, watchers = 500, 8
		srv := natstest.Memory(t)
		values := series("s.", keys, 1)
		noError(t, setAll(t, openNumbers(t, srv.Dial(t)), values, state.TTL(time.Minute, slices.Collect(maps.Keys(values))...)))

		var copies []*cache
		for range watchers {
			copies = append(copies, cachePrefix(t, openNumbers(t, srv.Dial(t)), "s.", nil))
		}
		writes, err := srv.Dial(t).SubscribeSync("$KV." + bucket + ".s.>")
		noError(t, err)

		time.Sleep(time.Minute + 2*time.Second) // The values expire.
		for _, c := range copies {
			c.wantAfter(t, 0, numbers{})
		}
		if got, _, _ := writes.Pending(); got < keys || got > (watchers-2)*keys {
			t.Errorf("%d watchers have made %d writes for %d expiries, want most of them to leave the work to another one", watchers, got, keys)
		}
	})
}

// A power failure during a batch can lose a tombstone, and a crash then revives an earlier value.
func TestOnlyKeysThatAlwaysHadATTLExpireInABatch(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		nc := natstest.Memory(t).Dial(t)
		s := openNumbers(t, nc)
		noError(t, setAll(t, s, numbers{"s.98": 0, "s.99": 0}))
		values := series("s.", 100, 1)
		noError(t, setAll(t, s, values, state.TTL(time.Second, slices.Collect(maps.Keys(values))...)))

		time.Sleep(time.Second) // The values expire.
		wantAll(t, s, numbers{})

		_, stream := streamOf(t, nc)
		for key, want := range map[string]bool{"s.50": true, "s.99": false} {
			m, err := stream.GetLastMsgForSubject(t.Context(), "$KV."+bucket+"."+key)
			noError(t, err)
			if got := m.Header.Get("Nats-Batch-Id") != ""; len(m.Data) > 0 || got != want {
				t.Errorf("%s has the value %q and is from a batch: %v, want a tombstone and %v", key, m.Data, got, want)
			}
		}
	})
}

func TestOtherExpiriesCostNarrowWatchersLittle(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		const watchers, seconds = 20, 25
		srv := natstest.Memory(t)
		writer := openNumbers(t, srv.Dial(t))
		for i := range seconds + 10 {
			noError(t, increment(t, writer, fmt.Sprint("session.", i), state.TTL(time.Duration(i+1)*time.Second)))
		}

		nc := srv.Dial(t)
		s := openNumbers(t, nc)
		var last *cache
		for i := range watchers {
			noError(t, increment(t, writer, fmt.Sprint("user.", i, ".plan")))
			last = cachePrefix(t, s, fmt.Sprint("user.", i, "."), nil)
		}

		time.Sleep(15 * time.Second) // The server starts to remove a session per second.
		before := nc.Stats().OutMsgs
		time.Sleep(seconds * time.Second) // The watchers poll.
		if got := nc.Stats().OutMsgs - before; got > seconds*watchers/4 {
			t.Errorf("the watchers made %d requests in %d s, want little more than their shared polls", got, seconds)
		}

		_, stream := streamOf(t, nc)
		noError(t, stream.Purge(t.Context(), jetstream.WithPurgeSubject(fmt.Sprint("$KV.", bucket, ".user.", watchers-1, ".plan"))))
		last.wantAfter(t, 32*time.Second, numbers{})
	})
}

func TestCollectedSessionsCostAWatcherNoScan(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		nc := natstest.Memory(t).Dial(t)
		s := openNumbers(t, nc)
		permanent := series("user.", 400, 1)
		noError(t, setAll(t, s, permanent))
		c := cacheAll(t, s)
		c.wantAfter(t, time.Second, permanent)

		before := nc.Stats().InMsgs
		noError(t, increment(t, s, "session", state.TTL(time.Second)))
		c.wantAfter(t, time.Minute, permanent)

		if got := nc.Stats().InMsgs - before; got > 100 {
			t.Errorf("the node has received %d messages, want little more than its 60 polls", got)
		}
	})
}

func TestWatchReadsEachChangeWithOneRequest(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		const changes = 20
		srv := natstest.Memory(t)
		writer := openNumbers(t, srv.Dial(t))
		noError(t, increment(t, writer, "k"))

		nc := srv.Dial(t)
		c := cacheAll(t, openNumbers(t, nc))
		c.wantAfter(t, time.Millisecond, numbers{"k": 1})

		before := nc.Stats().OutMsgs
		for i := range changes {
			noError(t, increment(t, writer, "k"))
			c.wantAfter(t, time.Millisecond, numbers{"k": i + 2})
		}
		if got := nc.Stats().OutMsgs - before; got > changes+2 {
			t.Errorf("the watcher has made %d requests for %d changes, want one each", got, changes)
		}
	})
}
