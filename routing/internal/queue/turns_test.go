package queue

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/natstest/testbed"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

const (
	crowdSize    = 40
	crowdLatency = time.Millisecond
)

// crowd is an idle work queue with enough nodes for turns.
type crowd struct {
	t       *testing.T
	nodes   map[string]*Queue
	links   map[string]*testbed.Link
	sender  *Queue
	started chan string
	pulls   atomic.Int32
	sent    int
}

func runCrowd(t *testing.T, size int, handlerTakes time.Duration, test func(*crowd)) {
	natstest.Bubble(t, func(t *testing.T) {
		server, err := testbed.Start(t.Context(), testbed.Config{})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(server.Close)

		c := &crowd{t: t, nodes: map[string]*Queue{}, links: map[string]*testbed.Link{}, started: make(chan string, 1000)}
		for i := range size {
			id := fmt.Sprint("n", i)
			c.links[id] = server.NewLink(id)
			c.nodes[id] = startReplicated(t, natstest.Dial(t, "", nats.InProcessServer(c.links[id])), id, Config{
				Kinds: reportStarts(id, c.started, handlerTakes, nil),
				Share: func(string) (int, bool) { return size, i == 0 },
			})
			c.links[id].SetLatency(func() time.Duration { return crowdLatency + time.Duration(i)*time.Microsecond })
		}

		c.sender = startReplicated(t, server.Conn(), "sender", Config{})
		if _, err := server.Conn().Subscribe("$JS.API.CONSUMER.MSG.NEXT.>", func(*nats.Msg) { c.pulls.Add(1) }); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * idleAfter)
		test(c)
	})
}

func (c *crowd) send(messages int) {
	var batch []msgstore.Message
	for range messages {
		c.sent++
		batch = append(batch, msgstore.Message{To: msgstore.Any, Kind: "k", Header: Label(fmt.Sprint(c.sent))})
	}
	if err := errors.Join(c.sender.SendBatch(c.t.Context(), batch)...); err != nil {
		c.t.Fatal(err)
	}
}

// await returns which nodes have started some messages.
func (c *crowd) await(messages int, limit time.Duration) map[string]int {
	c.t.Helper()
	shares := map[string]int{}
	timeout := time.After(limit)
	for i := range messages {
		select {
		case id := <-c.started:
			shares[id]++
		case <-timeout:
			c.t.Fatalf("%d messages have started within %v, want %d", i, limit, messages)
		}
	}
	return shares
}

// trickle sends one message a second. None may wait for longer than a slow start.
func (c *crowd) trickle(messages int) map[string]int {
	c.t.Helper()
	shares := map[string]int{}
	for range messages {
		c.send(1)
		for id := range c.await(1, 100*time.Millisecond) {
			shares[id]++
		}
		time.Sleep(time.Second) // The time is fake.
	}
	return shares
}

// listPulling returns the nodes that have a request.
func (c *crowd) listPulling() (ids []string) {
	for id, q := range c.nodes {
		for _, p := range q.listPullers() {
			_ = p.callOnLoop(c.t.Context(), func() {
				if p.runner != nil && p.window.outstanding > 0 {
					ids = append(ids, id)
				}
			})
		}
	}
	return ids
}

func TestPullsOfATrickleDoNotGrowWithTheNodes(t *testing.T) {
	natstest.Heavy(t)
	const messages, pullsPerMessage = 60, 8 // Without turns, there is one for every third node.
	for _, size := range []int{crowdSize, 2 * crowdSize} {
		runCrowd(t, size, 0, func(c *crowd) {
			c.trickle(5)
			c.pulls.Store(0)
			shares := c.trickle(messages)

			most := slices.Max(slices.Collect(maps.Values(shares)))
			t.Logf("%d nodes: %d pulls; %d nodes have had up to %d messages", size, c.pulls.Load(), len(shares), most)
			if pulls := c.pulls.Load(); pulls > pullsPerMessage*messages {
				t.Errorf("%d nodes have sent %d pulls, want at most %d", size, pulls, pullsPerMessage*messages)
			}
			if len(shares) < crowdSize/2 || most > messages/5 {
				t.Errorf("the shares are %v, want even ones", shares)
			}

			time.Sleep(2 * idleAfter) // The time is fake.
			c.pulls.Store(0)
			time.Sleep(2 * idleAfter) // The time is fake.
			if pulls, watching := c.pulls.Load(), len(c.listPulling()); pulls > 0 || watching != size {
				t.Errorf("after the trickle, there are %d pulls and %d watches, want 0 and %d", pulls, watching, size)
			}
		})
	}
}

func TestBurstReachesTheRestingNodes(t *testing.T) {
	natstest.Heavy(t)
	const perNode = 3
	for name, tt := range map[string]struct{ trickle, batches int }{
		"batch when idle":     {0, 1},
		"batch in a trickle":  {8, 1},
		"stream in a trickle": {8, perNode * crowdSize},
	} {
		t.Run(name, func(t *testing.T) {
			runCrowd(t, crowdSize, 900*time.Millisecond, func(c *crowd) {
				c.trickle(tt.trickle)
				for range tt.batches {
					c.send(perNode * crowdSize / tt.batches)
					time.Sleep(crowdLatency) // The time is fake.
				}

				began := time.Now()
				shares := c.await(perNode*crowdSize, perNode*slowStartStep)
				t.Logf("all have started after %v", time.Since(began))
				if len(shares) < crowdSize || slices.Max(slices.Collect(maps.Values(shares))) > 2*perNode {
					t.Errorf("the shares are %v, want about %d for each of %d nodes", shares, perNode, crowdSize)
				}
			})
		})
	}
}

func TestHungNodesTakeOneMessageEachAndLoseTheirTurns(t *testing.T) {
	natstest.Heavy(t)
	runCrowd(t, crowdSize, 0, func(c *crowd) {
		c.trickle(8)
		hung := c.listPulling()
		hung = hung[:min(len(hung), turnCandidates)] // After a round without a candidate, all nodes have a request.
		for _, id := range hung {
			c.links[id].Freeze()
			defer c.links[id].Heal()
		}

		c.send(crowdSize)
		c.await(crowdSize-len(hung), roundLength+100*time.Millisecond)
	})
}

func TestLastWorkingNodeStopsResting(t *testing.T) {
	natstest.Heavy(t)
	runCrowd(t, crowdSize, 0, func(c *crowd) {
		c.trickle(8)
		for id, q := range c.nodes {
			if id != "n7" {
				q.NC.Close()
			}
		}

		time.Sleep(roundLength) // The time is fake.
		c.trickle(20)
	})
}

// Release f97b8685 knows no turns, and answers each delivery with "active".
func TestAnyNodeCanMakeAllNodesPull(t *testing.T) {
	natstest.Heavy(t)
	runCrowd(t, crowdSize, 0, func(c *crowd) {
		c.trickle(8)
		if err := c.sender.NC.Publish(c.sender.workConsumer("k").handoverSubject(), []byte("active")); err != nil {
			t.Fatal(err)
		}

		time.Sleep(2 * crowdLatency) // The time is fake.
		if pulling := len(c.listPulling()); pulling != crowdSize {
			t.Errorf("%d nodes pull, want %d", pulling, crowdSize)
		}
		c.trickle(20) // The turns resume without a gap.
	})
}
