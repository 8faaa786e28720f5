package kvregistry

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/natstest/testbed"
	"github.com/catga/catga-go/internal/wire"
)

// joinFleet returns members that each hold a lock, and the contexts of their terms.
func (s site) joinFleet(size int) (nodes []linkedNode, terms []context.Context) {
	for i := range size {
		n := s.join(Config{Node: fmt.Sprint("n", i)})
		n.pacer.SetElectionTimeout(time.Second) // Retries then slow down as early as they ever do.
		nodes = append(nodes, n)
		terms = append(terms, n.holdNamed(s.t, n.ID()))
	}
	return nodes, terms
}

// interrupt applies a fault to all nodes, and returns how many of them have slowed their retries by its end.
func interrupt(nodes []linkedNode, fault func(*testbed.Link), length time.Duration) (slowed int) {
	for _, n := range nodes {
		fault(n.link)
	}
	for began := time.Now(); time.Since(began) < length; {
		for _, n := range nodes {
			n.pacer.Pause(n.ctx, time.Now()) // The application's requests fail too.
		}
		time.Sleep(time.Second) // The time is fake.
	}

	for _, n := range nodes {
		if n.pacer.IsSlowing() {
			slowed++
		}
		n.link.Heal()
	}
	return slowed
}

func TestShortOutageEndsNoTermAtAnySize(t *testing.T) {
	natstest.Heavy(t)
	for size, wantSlowed := range map[int]int{3: 0, 64: 64, 200: 200} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			if size == 200 {
				natstest.Slow(t)
			}
			runSite(t, func(s site) {
				nodes, terms := s.joinFleet(size)
				time.Sleep(1400 * time.Millisecond) // The next renewal is almost due.

				for _, fault := range []string{"frozen", "cut"} {
					if got := interrupt(nodes, linkFaults[fault], 8*time.Second); got != wantSlowed {
						s.t.Errorf("%s: %d nodes have slowed their retries, want %d", fault, got, wantSlowed)
					}
					time.Sleep(5 * time.Second) // A lease without a renewal is over by then.

					for i, term := range terms {
						if term.Err() != nil {
							s.t.Fatalf("%s: the term of node %d has ended with %v, want it to last", fault, i, context.Cause(term))
						}
					}
				}
			})
		})
	}
}

func TestNodeThatDiesInALongOutageFailsOver(t *testing.T) {
	natstest.Heavy(t)
	runSite(t, func(s site) {
		nodes, _ := s.joinFleet(64)
		term := nodes[0].hold(s.t)
		nodes[0].link.Vanish()
		interrupt(nodes[1:], (*testbed.Link).Freeze, 16*time.Second)

		if took := nodes[1].succeed(s.t, term); took > 22*time.Second {
			s.t.Errorf("the failover has taken %v after the outage, want at most 22 s", took)
		}
	})
}

func TestPollWithoutNewsWakesWaitersAndBuildsNoView(t *testing.T) {
	runSite(t, func(s site) {
		var views atomic.Int32
		n := s.join(Config{Node: "a", Changed: func(View, []Event) { views.Add(1) }})
		time.Sleep(time.Second) // The join is over.
		views.Store(0)

		ctx, cancel := context.WithTimeout(s.t.Context(), 2*pollInterval)
		defer cancel()
		began := time.Now()
		err := n.Wait(ctx, func(View) bool { return time.Since(began) > time.Second })
		if err != nil || views.Load() != 0 {
			s.t.Errorf("Wait() = %v after %d new views, want nil after none", err, views.Load())
		}
	})
}

func TestContendedLockSlowsNoRetries(t *testing.T) {
	runSite(t, func(s site) {
		n := s.join(Config{Node: "a"})
		n.pacer.SetMembers(s, 200)
		n.pacer.SetElectionTimeout(time.Second)
		w := &waiter{Registry: n.Registry, retries: n.newLockRetries()}

		for _, c := range []struct {
			err         error
			wantSlowing bool
		}{{errPending, false}, {errNoAnswer, true}} {
			for range 5 {
				w.recordResult(s.t.Context(), c.err, &wakeups{})
				time.Sleep(time.Second) // The time is fake.
			}
			if got := n.pacer.IsSlowing(); got != c.wantSlowing {
				s.t.Errorf("after %q, IsSlowing() = %t, want %t", c.err, got, c.wantSlowing)
			}
		}
	})
}

// countReads counts the requests that read the changes of the members, once they reach the server.
func (s site) countReads() *atomic.Int32 {
	reads := new(atomic.Int32)
	if _, err := s.server.Conn().Subscribe("$JS.API.DIRECT.GET.KV_catga_test", func(*nats.Msg) { reads.Add(1) }); err != nil {
		s.t.Fatal(err)
	}
	return reads
}

func TestMemberOfALargeClusterPollsLess(t *testing.T) {
	runSite(t, func(s site) {
		n := s.join(Config{Node: "a"})
		reads := s.countReads()
		time.Sleep(12 * pollInterval) // The time is fake.
		small := reads.Swap(0)

		n.pacer.SetMembers(s, 150)
		time.Sleep(12 * pollInterval) // The time is fake.
		if large := reads.Load(); large == 0 || large > small/2 {
			s.t.Errorf("one of 150 members has read %d times, want some, and at most half of %d", large, small)
		}
	})
}

func TestViewRecoversFromTheOutageOfALargeCluster(t *testing.T) {
	runSite(t, func(s site) {
		nodes, _ := s.joinFleet(1)
		nodes[0].pacer.SetMembers(s, 150)
		reads := s.countReads()
		interrupt(nodes, (*testbed.Link).Freeze, 2*time.Minute)

		time.Sleep(7 * time.Second) // The next renewal has begun by then.
		if isStale := nodes[0].View().Stale; isStale || reads.Load() > 10 {
			s.t.Errorf("Stale = %t after %d reads, want false after at most 10", isStale, reads.Load())
		}
	})
}

// The first node to rewrite its record must leave the others time to rewrite theirs.
func TestLostRecordsEndNoSlowMember(t *testing.T) {
	runSite(t, func(s site) {
		fast, slow := s.join(Config{Node: "fast"}), s.join(Config{Node: "slow"})
		time.Sleep(pollInterval - 100*time.Millisecond) // The time is fake.

		ctx, cancel := context.WithCancel(s.t.Context())
		var watching sync.WaitGroup
		defer watching.Wait()
		defer cancel()
		watching.Go(func() {
			for e := range fast.Watch(ctx) {
				if e.Kind == Lost {
					s.t.Errorf("got the event %v", e)
				}
			}
		})

		js, err := jetstream.New(s.server.Conn())
		s.must(err)
		slow.link.Hold(time.Second)
		s.must(js.DeleteStream(s.t.Context(), wire.Cluster("test").Stream(wire.Members)))

		time.Sleep(time.Minute) // The time is fake.
		view := fast.View()
		if m, _ := view.Member("slow"); view.Stale || m.State != Online {
			s.t.Errorf("got the view %+v, want a fresh one with both members", view)
		}
	})
}

func TestLoneMemberRecoversFromLostRecordsAtOnce(t *testing.T) {
	runSite(t, func(s site) {
		n := s.join(Config{Node: "alone"})
		time.Sleep(pollInterval - 100*time.Millisecond) // The time is fake.
		js, err := jetstream.New(s.server.Conn())
		s.must(err)
		s.must(js.DeleteStream(s.t.Context(), wire.Cluster("test").Stream(wire.Members)))

		before := n.View().Revision
		time.Sleep(time.Second) // The time is fake.
		if view := n.View(); view.Stale || view.Revision == before {
			s.t.Errorf("got the view %+v, want a fresh one with the rewritten record", view)
		}
	})
}
