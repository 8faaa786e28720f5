package queue

import (
	"time"
)

// With short handlers, a slot would spend most of its time waiting for a pull. In a backlog, a puller therefore prefetches:
// it pulls more messages than it has slots for, and keeps the surplus in its run queue. speed.go decides how many, and
// handover.go when they go to another node.
//
// Outside a backlog of short handlers, prefetching would leave messages behind a busy node, or hold up a limit.
// Prefetching pauses after a redelivery, because each crash also counts against prefetched messages that never ran.
// Surplus messages return to the end of their queue, because a negative ack would hide them from Queued.

const (
	// redeliveryPause is how long nothing is prefetched after a redelivery, which usually means a crash.
	redeliveryPause = time.Second
	// maxPrefetchedCrashes keeps a message from becoming a suspect through crashes in which it has only waited.
	maxPrefetchedCrashes = 1
)

// prefetchState is what the deliveries have shown about the backlog. Callers pass the time.
type prefetchState struct {
	backlog     uint64 // behind the latest delivery
	size        int    // the largest recent body, which decays with each delivery
	pausedUntil time.Time
}

// isUnlimited reports whether only the node's slots limit the kind. That excludes lanes, shared and cluster-wide limits,
// a single slot, and every consumer that is not a work queue.
func (c *consumer) isUnlimited() bool {
	return c.maxYields > 0 && c.runner.Limit().IsZero() && c.q.Limit(c.runner.Name).IsZero()
}

// isAllowed reports whether the node may hold more messages than it has slots.
func (s *prefetchState) isAllowed(now time.Time) bool {
	return s.backlog > 0 && !now.Before(s.pausedUntil)
}

// maxCapacity bounds the messages that a node holds, apart from those that have yielded their slots.
// A kind with very many slots needs no prefetching.
func (c *consumer) maxCapacity() int {
	if c.maxYields == 0 {
		return c.slots
	}
	return max(c.slots, maxPrefetch)
}

// noteDelivery learns from a message that has arrived.
func (s *prefetchState) noteDelivery(m *message, now time.Time) {
	s.backlog = m.Behind
	s.size = max(len(m.Data), s.size-s.size/minPrefetch)
	if m.crashes() > 0 {
		s.pausedUntil = now.Add(redeliveryPause)
	}
}
