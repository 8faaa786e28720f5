package kvregistry

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

// joinAt joins a node whose round trip to NATS takes the given time.
func (s site) joinAt(id string, roundTrip time.Duration) linkedNode {
	n := s.join(Config{Node: id})
	n.link.SetLatency(func() time.Duration { return roundTrip / 2 })
	return n
}

// contest describes callers that take one lock in a loop. Every second node is 2 ms farther from NATS.
type contest struct {
	callers     []int // by node
	permits     int
	hold, pause time.Duration
}

// run returns the most turns that a call has waited for, and the percentage of turns that the far nodes have had.
func (c contest) run(s site, turns int64) (longestWait, farShare int64) {
	var nodes []linkedNode
	for i := range c.callers {
		nodes = append(nodes, s.joinAt(fmt.Sprint("n", i), 200*time.Microsecond+time.Duration(i%2)*2*time.Millisecond))
	}
	var total, far, inside atomic.Int64
	var mu sync.Mutex
	takeTurn := func(node int) error {
		before := total.Load()
		return nodes[node].Lock(s.t.Context(), "name", c.permits, func(context.Context, *Term) error {
			defer inside.Add(-1)
			if inside.Add(1) > int64(c.permits) {
				return errors.New("too many holders")
			}
			far.Add(int64(node % 2))
			mu.Lock()
			longestWait = max(longestWait, total.Add(1)-1-before)
			mu.Unlock()
			time.Sleep(c.hold) // This is the work.
			return nil
		})
	}
	var callers sync.WaitGroup
	for node, count := range c.callers {
		for range count {
			callers.Go(func() {
				for total.Load() < turns {
					if err := takeTurn(node); err != nil {
						s.t.Error(err)
						return
					}
					time.Sleep(c.pause) // The caller does something else.
				}
			})
		}
	}
	callers.Wait()
	return longestWait, 100 * far.Load() / total.Load()
}

func TestWaitersTakeTurns(t *testing.T) {
	natstest.Heavy(t)
	const ms, turns = time.Millisecond, 80
	eight := slices.Repeat([]int{1}, 8)
	for name, c := range map[string]contest{
		"two nodes":           {callers: []int{1, 1}, permits: 1, hold: 10 * ms},
		"eight nodes":         {callers: eight, permits: 1, hold: 10 * ms},
		"short terms":         {callers: eight, permits: 1, hold: ms},
		"pauses":              {callers: eight, permits: 1, hold: 10 * ms, pause: 30 * ms},
		"three permits":       {callers: eight, permits: 3, hold: 20 * ms},
		"several on one node": {callers: []int{6, 1, 1, 6, 1, 1, 1, 1}, permits: 1, hold: 10 * ms},
		"several and permits": {callers: []int{4, 4}, permits: 2, hold: 20 * ms},
	} {
		t.Run(name, func(t *testing.T) {
			runSite(t, func(s site) {
				var n int64
				for _, count := range c.callers {
					n += int64(count)
				}
				begin := time.Now()
				longestWait, farShare := c.run(s, turns)
				handover := time.Since(begin)*time.Duration(c.permits)/time.Duration(turns+n) - c.hold
				s.t.Logf("%d callers waited for up to %d turns, the far half had %d %%, and a handover took %v", n, longestWait, farShare, handover)
				if longestWait > 2*n || farShare < 40 || handover > 20*ms {
					s.t.Fail()
				}
			})
		})
	}
}

// holdFor acquires the lock, and releases it in the background after the given time.
func (n linkedNode) holdFor(t *testing.T, d time.Duration) {
	term := mustAcquire(t, n.Registry, "name")
	time.AfterFunc(d, func() { n.releaseLock(term) })
}

// Each node arrives after the earlier tickets were announced, and is nearer to NATS.
func TestNewWaitersLearnOfEarlierOnes(t *testing.T) {
	runSite(t, func(s site) {
		s.join(Config{Node: "holder"}).holdFor(s.t, 3*time.Second)
		fences := make([]uint64, 6)
		var callers sync.WaitGroup
		for i := range fences {
			n := s.joinAt(fmt.Sprint("n", i), time.Duration(len(fences)-i)*time.Millisecond)
			callers.Go(func() {
				_ = n.Lock(s.t.Context(), "name", 1, func(_ context.Context, t *Term) error {
					fences[i] = t.Fence()
					return nil
				})
			})
			time.Sleep(100 * time.Millisecond) // It begins to wait.
		}
		if callers.Wait(); fences[0] == 0 || !slices.IsSorted(fences) {
			s.t.Errorf("the fencing tokens are %v", fences)
		}
	})
}

func TestAbsentWaiterCostsAtMostItsHeadStart(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		crashes   bool
		at, delay time.Duration
	}{
		"it has given up":         {false, 3990 * ms, 0},
		"it has just crashed":     {true, 3990 * ms, headStart},
		"its crash has been seen": {true, time.Second, 0},
	} {
		t.Run(name, func(t *testing.T) {
			runSite(t, func(s site) {
				a, b, next := s.join(Config{Node: "a"}), s.join(Config{Node: "b"}), s.join(Config{Node: "c"})
				a.holdFor(s.t, 4*time.Second)
				released := time.Now().Add(4 * time.Second)
				ctx, cancel := context.WithCancel(s.t.Context())
				defer cancel()
				go func() { _ = b.Lock(ctx, "name", 1, doNothing) }()
				synctest.Wait()
				if c.crashes {
					time.AfterFunc(c.at, b.link.Vanish)
				} else {
					time.AfterFunc(c.at, cancel)
				}
				if err := next.Lock(s.t.Context(), "name", 1, doNothing); err != nil || time.Since(released) > c.delay+50*ms {
					s.t.Errorf("Lock has returned %v, %v after the release", err, time.Since(released))
				}
			})
		})
	}
}

// The round trip of the waiter exceeds its first head start.
func TestSlowWaiterGetsItsTurn(t *testing.T) {
	runSite(t, func(s site) {
		busy, slow := s.join(Config{Node: "a"}), s.joinAt("b", 400*time.Millisecond)
		go func() {
			for err := error(nil); err == nil; {
				err = busy.Lock(s.t.Context(), "name", 1, func(ctx context.Context, _ *Term) error {
					natsio.Sleep(ctx, 1500*time.Millisecond)
					return nil
				})
			}
		}()
		synctest.Wait()
		if err := slow.TryLock(s.t.Context(), "name", 1, 8*time.Second, doNothing); err != nil {
			s.t.Error(err)
		}
	})
}

func TestLockOfOneNodeAnnouncesNothing(t *testing.T) {
	runSite(t, func(s site) {
		n := s.join(Config{Node: "a"})
		subject := n.prober.cluster.LockFeed(wire.TicketKey("name"))
		if _, err := s.server.Conn().Subscribe(subject, func(m *nats.Msg) { s.t.Errorf("announced %s", m.Data) }); err != nil {
			s.t.Fatal(err)
		}
		synctest.Wait()
		subscriptions := n.nc.NumSubscriptions()
		var callers sync.WaitGroup
		for range 10 {
			callers.Go(func() {
				if err := n.Lock(s.t.Context(), "name", 1, doNothing); err != nil {
					s.t.Error(err)
				}
			})
		}
		callers.Wait()
		synctest.Wait()
		if n.nc.NumSubscriptions() > subscriptions {
			s.t.Error("the node still follows the lock")
		}
	})
}
