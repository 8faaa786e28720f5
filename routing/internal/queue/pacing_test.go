package queue

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

func TestBlockedMessagesArePacedPerDestination(t *testing.T) {
	var b blockedPacer
	now := time.Now()
	for i := 1; i <= 40_000; i++ {
		delay := b.nextDelay(msgstore.Node("gone"), 0, 1, now)
		if i == 1 && delay > 2*time.Second || i == 5000 && delay != 10*time.Second || delay > time.Minute {
			t.Fatalf("message %d waits for %v", i, delay)
		}
	}
	if delay := b.nextDelay(msgstore.Any, 0, 1, now); delay > 2*time.Second {
		t.Errorf("a message for another destination waits for %v", delay)
	}
	if !b.isBlocked(msgstore.Any, now) || b.isBlocked(msgstore.All, now) || b.isBlocked(msgstore.Any, now.Add(time.Minute)) {
		t.Error("isBlocked does not report the recently blocked destinations")
	}
}

func TestFewNodesRequestAReleaseAfterACommonReconnect(t *testing.T) {
	nodes := make([]releaseRequest, 200)
	sent := 0
	for i := range nodes {
		nodes[i].plan(len(nodes))
	}
	for range 10 {
		before := sent
		for i := range nodes {
			if nodes[i].tick(1) {
				sent++
			}
		}
		for i := range nodes {
			if sent > before { // At worst, a request is seen only after every node's tick.
				nodes[i].covered = 1
			}
		}
	}
	if sent == 0 || sent > 70 {
		t.Errorf("%d of 200 nodes sent a request", sent)
	}
	var small releaseRequest
	if small.plan(3); !small.tick(1) || small.tick(1) {
		t.Error("a node in a small cluster must send one request immediately")
	}
}

func TestRepairBackoff(t *testing.T) {
	first, few, many := newRepairBackoff(300).First, newRepairBackoff(1).Max, newRepairBackoff(300).Max
	if first != minRepairDelay || few > 250*time.Millisecond || many != 2*time.Second {
		t.Errorf("first delay %v; at most %v with one kind and %v with 300", first, few, many)
	}
}

func TestResponsibleNodePurgesPromptly(t *testing.T) {
	var s purgeTimer
	now := time.Now()
	if s.addHandled(1, func() (int, bool) { return 200, true }, now); !s.isDue(now.Add(2 * time.Second)) {
		t.Errorf("the purge is due after %v", s.dueAt.Sub(now))
	}
}

func TestConcurrentRequestsAreBounded(t *testing.T) {
	natstest.Scenario(t)
	var active atomic.Int32
	_ = forEachConcurrently(make([]int, 300), func(int) error {
		if n := active.Add(1); n == maxConcurrentRequests+1 {
			t.Errorf("%d calls run concurrently", n)
		}
		time.Sleep(5 * time.Millisecond) // The calls must overlap.
		active.Add(-1)
		return nil
	})
}
