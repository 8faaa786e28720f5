package queue

import (
	"errors"
	"time"
)

const (
	maxPurgeDelay     = 30 * time.Second // from an ack to its purge
	purgeThreshold    = 5000             // the acknowledged weight that forces a purge; half a mailbox
	purgeRetryDelay   = time.Second      // after a failed or deferred purge
	maxPurgeDeferrals = 30               // consecutive purges deferred for lack of a free slot
)

// purgeTimer decides when a puller purges. It has no clock of its own: callers pass the time.
type purgeTimer struct {
	running   bool
	dueAt     time.Time // zero if there is nothing to purge
	handled   int       // the weight acknowledged since the last purge began
	purging   int       // the weight that the running purge covers
	deferrals int       // consecutive purges that returned errNoFreeSlot
}

// addHandled adds acknowledged weight. The first ack after a purge arms the timer, so an idle node sends nothing. The
// delay is one second per node that shares the consumer, which keeps the cluster at about one purge per second.
func (s *purgeTimer) addHandled(n int, share func() (nodes int, mine bool), now time.Time) {
	s.handled += n
	if s.dueAt.IsZero() {
		nodes, _ := share()
		s.dueAt = now.Add(min(time.Duration(nodes)*time.Second, maxPurgeDelay))
	}
}

// isDue reports whether a purge should start now.
func (s *purgeTimer) isDue(now time.Time) bool {
	return !s.running && !s.dueAt.IsZero() && (s.handled >= purgeThreshold || now.After(s.dueAt))
}

// beginPurge records the start of a purge, and reports whether it must go ahead even without a free slot.
func (s *purgeTimer) beginPurge() (force bool) {
	force = s.handled >= purgeThreshold || s.deferrals >= maxPurgeDeferrals
	s.running, s.purging, s.handled, s.dueAt = true, s.handled, 0, time.Time{}
	return force
}

// endPurge records the result of a purge, and arms the timer again if the purge failed.
func (s *purgeTimer) endPurge(err error, now time.Time) {
	s.running = false
	if errors.Is(err, errNoFreeSlot) {
		s.handled += s.purging
		s.deferrals++
	} else {
		s.deferrals = 0
	}
	if err != nil && s.dueAt.IsZero() {
		s.dueAt = now.Add(purgeRetryDelay)
	}
}
